// Package frametest provides frames for tests: those from the codec's testdata, and random ones.
package frametest

import (
	"encoding/hex"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Frame is one frame from codec/testdata. vectors.json has frames written by hand, frames.json has captured ones.
type Frame struct {
	Name    string `json:"name"`
	Key     int16  `json:"api_key"`
	Version int16  `json:"api_version"`
	Kind    string `json:"kind"` // request or response
	Hex     string `json:"hex"`
	Expect  string `json:"expect"`
	Bytes   []byte `json:"-"`
}

// Golden returns all frames from codec/testdata. It fails if there are too few, because tests that loop over them would
// pass without testing anything.
func Golden(t testing.TB) []Frame {
	t.Helper()
	dir := filepath.Join("..", "codec", "testdata")
	for _, err := os.Stat(dir); err != nil && len(dir) < 99; _, err = os.Stat(dir) {
		dir = filepath.Join("..", dir)
	}

	var all []Frame
	for name, atLeast := range map[string]int{"vectors.json": 60, "frames.json": 80} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		var file struct{ Vectors []Frame }
		if err := json.Unmarshal(text, &file); err != nil || len(file.Vectors) < atLeast {
			t.Fatalf("%s: %v, %d frames, want at least %d", name, err, len(file.Vectors), atLeast)
		}
		all = append(all, file.Vectors...)
	}

	for i := range all {
		var err error
		if all[i].Bytes, err = hex.DecodeString(all[i].Hex); err != nil {
			t.Fatal(all[i].Name, err)
		}
	}
	return all
}

// Seeds adds the golden frames of one kind to a fuzz test. It fails if there are too few.
func Seeds(f *testing.F, kind string, add func(g Frame)) {
	f.Helper()
	n := 0
	for _, g := range Golden(f) {
		if g.Kind == kind {
			add(g)
			n++
		}
	}
	if n < 20 {
		f.Fatalf("%d seeds", n)
	}
}

// Broker is a broker's address as a response may contain it.
type Broker struct {
	ID   int32
	Host string
	Port int32
}

// Randomize sets every field of a kmsg message to a random value, and adds unknown tagged fields. Endpoints and leaders
// are taken from anyOf.
func Randomize(rnd *rand.Rand, v reflect.Value, anyOf func() Broker) {
	switch v.Kind() {
	case reflect.Struct:
		if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
			for range rnd.IntN(3) {
				tags.Set(100+rnd.Uint32N(50), []byte("unknown"))
			}
			return
		}

		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Version" {
				Randomize(rnd, v.Field(i), anyOf)
			}
		}

		if typ := v.FieldByName("EndpointType"); typ.IsValid() {
			typ.SetInt(1 + rnd.Int64N(2)) // 1: brokers; 2: controllers
		}
		if id := v.FieldByName("LeaderID"); id.IsValid() {
			id.SetInt(int64(anyOf().ID))
		}

		if h := v.FieldByName("Host"); h.IsValid() {
			b := anyOf()
			v.FieldByName("NodeID").SetInt(int64(b.ID))
			h.SetString(b.Host)
			v.FieldByName("Port").SetInt(int64(b.Port))
		}
	case reflect.Array:
		for i := range v.Len() {
			Randomize(rnd, v.Index(i), anyOf)
		}
	case reflect.Slice:
		n := rnd.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			Randomize(rnd, v.Index(i), anyOf)
		}
	case reflect.Pointer:
		if rnd.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			Randomize(rnd, v.Elem(), anyOf)
		}
	case reflect.String:
		v.SetString(strings.Repeat("s", rnd.IntN(3)))
	case reflect.Bool:
		v.SetBool(rnd.IntN(2) == 1)
	case reflect.Uint8:
		v.SetUint(rnd.Uint64N(256))
	default:
		v.SetInt(rnd.Int64N(200) - 100)
	}
}
