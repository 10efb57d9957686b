package decode

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// For any input, each byte belongs to exactly one object, and each object is valid JSON.
func FuzzDecode(f *testing.F) {
	all := clitest.Golden(f)
	if len(all) == 0 {
		f.Fatal("no seeds")
	}

	for _, v := range all {
		f.Add(v.Bytes(f), v.Kind == "response", v.APIKey, v.APIVersion)
	}

	f.Fuzz(func(t *testing.T, in []byte, response bool, key, version int16) {
		o := decodeOptions{
			response:   response,
			apiKey:     key,
			apiVersion: version,
			txnKey:     95,
			payloads:   true,
			format:     cli.FormatJSON,
		}

		var out bytes.Buffer
		sum := decodeAll(t, &o, in, &out)
		if sum != len(in) {
			t.Fatalf("decoded bytes: got %d, want %d, in %s", sum, len(in), out.String())
		}

		o.format = cli.FormatText
		out.Reset()
		decodeAll(t, &o, in, &out)

		if len(in) > 0 && !strings.HasPrefix(out.String(), "#1 ") {
			t.Fatalf("text output: got %q, want it to begin with frame #1", out.String())
		}
	})
}

// decodeAll decodes frames like decode, but does not look for text formats. It returns the total size of the objects.
func decodeAll(t *testing.T, o *decodeOptions, in []byte, out *bytes.Buffer) (sum int) {
	t.Helper()
	d := newDecoder(o, out)
	if err := d.decodeFrames(in); err != nil {
		t.Fatal(err)
	}

	d.out.Flush()
	for line := range strings.Lines(out.String()) {
		var shown struct {
			FrameBytes int `json:"frame_bytes"`
		}
		if o.format != cli.FormatJSON {
			continue
		}
		if err := json.Unmarshal([]byte(line), &shown); err != nil {
			t.Fatalf("parsing the JSON output: %v: %s", err, line)
		}
		sum += shown.FrameBytes
	}

	return sum
}
