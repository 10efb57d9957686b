package clitest

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Vector is a golden frame of package codec.
type Vector struct {
	Name, API, Kind, Hex, Expect, Schema, Trailing string
	APIKey                                         int16 `json:"api_key"`
	APIVersion                                     int16 `json:"api_version"`
	Header, Fields                                 any
}

// Golden returns the golden frames by name.
func Golden(t testing.TB) map[string]Vector {
	t.Helper()
	all := map[string]Vector{}
	for _, file := range []string{"vectors.json", "frames.json"} {
		text, err := os.ReadFile(Path("codec/testdata/" + file))
		if err != nil {
			t.Fatal(err)
		}

		var list struct{ Vectors []Vector }
		decodeJSONWithExactNumbers(t, text, &list)
		if len(list.Vectors) == 0 {
			t.Fatalf("no frames in %s", file)
		}

		for _, v := range list.Vectors {
			all[v.Name] = v
		}
	}

	return all
}

// decodeJSONWithExactNumbers parses JSON without losing the precision of 64-bit integers.
func decodeJSONWithExactNumbers(t testing.TB, text []byte, to any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(to); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

// Bytes returns the frame.
func (v Vector) Bytes(t testing.TB) []byte {
	t.Helper()
	b, err := hex.DecodeString(v.Hex)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Args returns the flags that decode needs for the frame.
func (v Vector) Args() []string {
	var args []string
	if v.Kind == "response" {
		args = append(args, "--response", "--api-key", strconv.Itoa(int(v.APIKey)), "--api-version",
			strconv.Itoa(int(v.APIVersion)))
	}
	if v.Schema == "TxnShareAcknowledge" {
		args = append(args, "--txn-api-key", strconv.Itoa(int(v.APIKey)))
	}
	return args
}

// decodedFrame is an object in the output of "decode -o json".
type decodedFrame struct {
	Offset                 int64
	FrameBytes             int `json:"frame_bytes"`
	Kind, Decode, Trailing string
	API                    *string
	APIKey                 *int16 `json:"api_key"`
	APIVersion             *int16 `json:"api_version"`
	Header, Fields         any
	Error                  *struct {
		Reason, Field string
		At            int
	}
	Note, Connection, Time string
}

// DecodeJSON runs "decode -o json" in this process.
func DecodeJSON(t *testing.T, stdin []byte, args ...string) (status int, objects []decodedFrame) {
	t.Helper()
	var out, errs bytes.Buffer
	status = Execute(append([]string{"decode", "-o", "json"}, args...), bytes.NewReader(stdin), &out, &errs)

	if errs.Len() > 0 {
		t.Fatalf("decode %v: %s", args, errs.String())
	}

	for line := range strings.Lines(out.String()) {
		var o decodedFrame
		decodeJSONWithExactNumbers(t, []byte(line), &o)
		objects = append(objects, o)
	}
	return status, objects
}
