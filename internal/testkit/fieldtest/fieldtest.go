// Package fieldtest finds the fields that a copy or a translation has forgotten. Start with [Filled] and [Compare].
package fieldtest

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Filled returns a T in which each exported field, at any depth, is not zero. Slices and maps have one element.
func Filled[T any]() *T {
	value := new(T)
	new(filler).fill(reflect.ValueOf(value).Elem())
	return value
}

// filler numbers the values, so that a mix-up of two fields shows.
type filler struct{ count int }

func (f *filler) fill(v reflect.Value) {
	f.count++
	switch field := v.Addr().Interface().(type) {
	case *time.Time:
		*field = time.Now().Add(time.Duration(f.count) * time.Hour)
	case *error:
		*field = fmt.Errorf("error %d", f.count)
	case *policy.LimitSource:
		*field = policy.LimitFromBroker
	case *policy.MemberLeases:
		*field = struct{ policy.MemberLeases }{}
	case *policy.Records:
		*field = struct{ policy.Records }{}
	case *codec.Array[codec.AckTopic]:
		field.Append(codec.AckTopic{TopicID: codec.UUID{1}})
	default:
		f.fillByKind(v)
	}
}

func (f *filler) fillByKind(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Uint8: // most are enumerations
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	case reflect.String:
		v.SetString(fmt.Sprint("text-", f.count))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		f.fill(v.Index(0))
	case reflect.Array:
		f.fill(v.Index(0))
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		f.fill(element)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), element)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				f.fill(value)
			}
		}
	case reflect.Interface, reflect.Chan, reflect.Func: // they stay nil, so Compare demands an exception
	default:
		v.Set(reflect.ValueOf(f.count).Convert(v.Type()))
	}
}

// Outcome is Filled, with the relations between fields that the proxy guarantees.
func Outcome() *policy.Outcome {
	o := Filled[policy.Outcome]()
	d := o.Decision
	d.Rules = map[string][]string{d.Trail[0].Policy: {"rule"}}
	d.Replies = append(d.Replies, policy.ReplyEdit{TopLevel: true, ErrorCode: 7})
	d.Replies[0].TopLevel = false // a top-level error has no partition
	d.DryRuns[0].Would = "change"

	held := &o.Request.Held[0]
	o.Request.Partitions[0].Index = held.Partition
	o.Request.Partitions[0].Topic = held.Topic
	return o
}

// Compare fails for each field that differs, unless exceptions has its path with a reason. It also fails for an
// exception that is not needed.
func Compare[T any](t *testing.T, got, want *T, exceptions map[string]string) {
	t.Helper()
	differences := map[string]string{}
	findDifferences(differences, "", reflect.ValueOf(got), reflect.ValueOf(want))

	for _, path := range slices.Sorted(maps.Keys(differences)) {
		if exceptions[path] == "" {
			t.Errorf("%s: %s. Pass the field on, or list it as an exception", path, differences[path])
		}
	}
	for path := range exceptions {
		if differences[path] == "" {
			t.Errorf("%s has arrived, want it removed from the exceptions", path)
		}
	}
}

func findDifferences(found map[string]string, path string, got, want reflect.Value) {
	_, isTime := want.Interface().(time.Time)
	_, isArray := want.Interface().(codec.Array[codec.AckTopic])
	switch kind := want.Kind(); {
	case kind == reflect.Struct && !isTime && !isArray:
		for field, value := range want.Fields() {
			if field.IsExported() {
				findDifferences(found, strings.TrimPrefix(path+"."+field.Name, "."), got.FieldByIndex(field.Index), value)
			}
		}
	case kind == reflect.Pointer && !got.IsNil():
		findDifferences(found, path, got.Elem(), want.Elem())
	case kind == reflect.Slice && got.Len() == want.Len():
		for i := range want.Len() {
			findDifferences(found, path, got.Index(i), want.Index(i))
		}
	case (kind == reflect.Interface || kind == reflect.Chan || kind == reflect.Func) && want.IsNil():
		found[path] = "the test cannot fill it"
	case !isEqual(got.Interface(), want.Interface()):
		found[path] = fmt.Sprintf("got %v, want %v", got, want)
	}
}

func isEqual(got, want any) bool {
	switch want := want.(type) {
	case time.Time: // some travel as the time that is left
		return got.(time.Time).Sub(want).Abs() < time.Hour/2
	case error:
		return fmt.Sprint(got) == want.Error()
	case codec.Array[codec.AckTopic]:
		topics := got.(codec.Array[codec.AckTopic])
		return bytes.Equal(topics.Store(nil), want.Store(nil))
	}
	return reflect.DeepEqual(got, want)
}
