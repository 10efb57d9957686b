package decode

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// Every golden frame is decoded as its file says.
func TestGoldenFrames(t *testing.T) {
	outcomes := map[string]string{"ok": "exact", "tolerated": "tolerated", "reject": "anomalous"}
	n := 0
	for name, v := range clitest.Golden(t) {
		if v.Schema == "TxnShareAcknowledge-genA" {
			continue // an abandoned draft with one byte instead of the array
		}

		n++
		t.Run(name, func(t *testing.T) {
			status, objects := clitest.DecodeJSON(t, nil, append(v.Args(), "--payloads", "--hex", v.Hex)...)
			o := objects[0]
			want := outcomes[v.Expect]
			switch v.Schema {
			case "ShareAcknowledge", "ShareFetch", "AddRaftVoter", "TxnShareAcknowledge":
			default:
				want, v.Fields = "opaque", nil
			}

			if o.Decode != want || o.Kind != v.Kind || o.Trailing != v.Trailing ||
				(status == 1) != (want == "anomalous") || status > 1 {
				t.Errorf("%s %s, trailing %q, status %d; want %s", o.Kind, o.Decode, o.Trailing, status, want)
			}
			if v.Header != nil && !reflect.DeepEqual(o.Header, v.Header) {
				t.Errorf("header %v, want %v", o.Header, v.Header)
			}
			if want != "anomalous" && !reflect.DeepEqual(o.Fields, v.Fields) {
				t.Errorf("fields %v, want %v", o.Fields, v.Fields)
			}
			if (o.Error != nil) != (want == "tolerated" || want == "anomalous") {
				t.Errorf("error %v of a frame that is %s", o.Error, want)
			}

			if name != "bad_negative_size" &&
				(*o.API != v.API || *o.APIKey != v.APIKey || *o.APIVersion != v.APIVersion) {
				t.Errorf("%s %d v%d, want %s", *o.API, *o.APIKey, *o.APIVersion, v.API)
			}

			text := decodeText(t, append(v.Args(), "--hex", v.Hex)...)
			if strings.Contains(text, ">> 0x") != (o.Error != nil) {
				t.Errorf("marked where it should not be, or not where it should:\n%s", text)
			}
		})
	}

	if n < 150 {
		t.Errorf("golden frames: got %d, want at least 150", n)
	}
}

func decodeText(t *testing.T, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	if clitest.Execute(append([]string{"decode"}, args...), strings.NewReader(""), &out, &errs); errs.Len() > 0 {
		t.Fatalf("standard error: got %q, want nothing", errs.String())
	}
	return out.String()
}

// All input formats give the same result.
func TestInputForms(t *testing.T) {
	all := clitest.Golden(t)
	a, b := all["share_ack_req_v1_reject_range"].Bytes(t), all["share_fetch_req_v2_renew_only"].Bytes(t)
	frames := append(append([]byte{}, a...), b...)
	spaced := ""
	for i, c := range frames {
		spaced += hex.EncodeToString([]byte{c}) + []string{" ", "\n", ""}[i%3]
	}

	for name, in := range map[string][]byte{
		"raw":        frames,
		"hex":        []byte(hex.EncodeToString(frames) + "\n"),
		"HEX":        []byte(strings.ToUpper(hex.EncodeToString(frames))),
		"hex spaced": []byte(spaced),
		"0x":         []byte("0x" + hex.EncodeToString(frames)),
		"base64":     []byte(base64.StdEncoding.EncodeToString(frames)),
		"base64 url": []byte(base64.RawURLEncoding.EncodeToString(frames) + "\r\n"),
	} {
		status, objects := clitest.DecodeJSON(t, in)
		if status != 0 || len(objects) != 2 || objects[0].Decode != "exact" || objects[1].Decode != "exact" ||
			objects[1].Offset != int64(len(a)) || objects[1].FrameBytes != len(b) {
			t.Errorf("%s: got status %d and %+v, want 0 and 2 consecutive exact frames", name, status, objects)
		}
	}

	file := filepath.Join(t.TempDir(), "frames.bin")
	if err := os.WriteFile(file, frames, 0o600); err != nil {
		t.Fatal(err)
	}
	if status, objects := clitest.DecodeJSON(t, nil, file); status != 0 || len(objects) != 2 {
		t.Errorf("file: got status %d and %d frames, want 0 and 2", status, len(objects))
	}
	if status, objects := clitest.DecodeJSON(t, frames, "-"); status != 0 || len(objects) != 2 {
		t.Errorf("standard input: got status %d and %d frames, want 0 and 2", status, len(objects))
	}
}

// A rest becomes one more object. After bytes that cannot be a frame size, decode does not look for more frames.
func TestLeftovers(t *testing.T) {
	good := clitest.Golden(t)["share_ack_req_v1_reject_range"].Bytes(t)
	for name, c := range map[string]struct {
		tail   string
		at     int
		reason string
	}{
		"in the size": {"0000", 2, "inside its size prefix"},
		"in the body": {"0000001c004f0001000000070005", 14, "after 14 of 32 bytes"},
		"negative":    {"ffffffff0000000000", 0, "the size -1 is negative"},
		"TLS":         {"160301012801", 0, "bytes of TLS"},
		"HTTP":        {"474554202f20485454502f312e31", 0, "bytes of HTTP"},
	} {
		tail, err := hex.DecodeString(c.tail)
		if err != nil {
			t.Fatal(err)
		}

		status, objects := clitest.DecodeJSON(t, append(append([]byte{}, good...), tail...))
		if status != 1 || len(objects) != 2 {
			t.Errorf("%s: got status %d and %d frames, want 1 and 2", name, status, len(objects))
			continue
		}

		o := objects[1]
		if o.Decode != "anomalous" || o.Offset != int64(len(good)) || o.FrameBytes != len(tail) || o.Error.At != c.at ||
			!strings.Contains(o.Error.Reason, c.reason) {
			t.Errorf("%s: got %+v with error %+v, want an anomalous frame with %+v", name, o, o.Error, c)
		}
	}
}

// Records appear only with --payloads.
func TestPayloads(t *testing.T) {
	v := clitest.Golden(t)["share_fetch_resp_v1_records"]
	_, objects := clitest.DecodeJSON(t, nil, append(v.Args(), "--hex", v.Hex)...)
	partition := objects[0].Fields.(map[string]any)["Responses"].([]any)[0].(map[string]any)["Partitions"].([]any)[0].(map[string]any)
	if want := (map[string]any{"bytes": json.Number("152")}); !reflect.DeepEqual(partition["Records"], want) {
		t.Errorf("records %v, want %v", partition["Records"], want)
	}

	secret := hex.EncodeToString([]byte("order-1"))
	if text := decodeText(t, append(v.Args(), "--hex", v.Hex)...); strings.Contains(text, secret) {
		t.Error("records are shown without --payloads")
	}
	if text := decodeText(t, append(v.Args(), "--payloads", "--hex", v.Hex)...); !strings.Contains(text, secret) {
		t.Error("records are not shown with --payloads")
	}
}

// Key 80 means AddRaftVoter, unless --txn-api-key gives it the other meaning. Even then, a frame that is clearly
// AddRaftVoter stays one.
func TestTxnKey(t *testing.T) {
	all := clitest.Golden(t)
	txn, raft := all["txn_share_ack_req_v0_key80"], all["add_raft_voter_req_v0"]
	if status, o := clitest.DecodeJSON(t, nil, "--hex", txn.Hex); status != 1 || *o[0].API != "AddRaftVoter" ||
		o[0].Decode != "anomalous" {
		t.Errorf("got status %d and %+v, want 1 and an anomalous AddRaftVoter", status, o[0])
	}
	if status, o := clitest.DecodeJSON(t, nil, "--txn-api-key", "80", "--hex", raft.Hex); status != 0 ||
		*o[0].API != "AddRaftVoter" || o[0].Decode != "exact" {
		t.Errorf("got status %d and %+v, want 0 and an exact AddRaftVoter", status, o[0])
	}
}
