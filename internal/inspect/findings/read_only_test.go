package findings

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// memory has the plain values that can be reached from a variable, by the way to each.
type memory map[string]string

func (m memory) add(path string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		address := fmt.Sprintf("%s at %#x", v.Type(), v.Pointer())
		m[path] = address
		if _, seen := m[address]; !seen && !v.IsNil() {
			m[address] = ""
			m.add(address+" has", v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			m.add(path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			m.add(fmt.Sprint(path, "/", i), v.Index(i))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			name := fmt.Sprint(key)
			if key.Kind() == reflect.Pointer {
				name = fmt.Sprint(key.Pointer())
			}
			m.add(path+"/"+name, value)
		}
	default:
		if !v.IsZero() {
			m[path] = fmt.Sprint(v)
		}
	}
}

// A View has no method that changes its Ledger, but Go cannot protect what its fields point to.
func TestFindingsLeaveTheLedgerAlone(t *testing.T) {
	t.Parallel()
	l, _ := logtest.Random(1, 20)
	a := read(t, New(ledger.Options{}), l.Lines())
	outside := flow{arrive: 10, members: 1}.brokers()
	a.View(outside)
	before, after := memory{}, memory{}
	before.add("ledger", reflect.ValueOf(a.Ledger))

	if len(a.Snapshot(outside).Findings) == 0 {
		t.Fatal("want a log with findings")
	}

	after.add("ledger", reflect.ValueOf(a.Ledger))
	maps.DeleteFunc(after, func(path, value string) bool { return before[path] == value })
	for path, value := range after {
		t.Errorf("%s has become %s, want it to stay %q", path, value, before[path])
	}
}
