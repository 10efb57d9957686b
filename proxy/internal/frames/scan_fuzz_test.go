package frames

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// tailedKeys are the responses that the scanner reads, with the known versions.
var tailedKeys = []struct{ key, from, versions int16 }{
	{codec.KeyProduce, 10, 4},
	{codec.KeyFetch, 16, 3},
	{codec.KeyShareFetch, 0, 3},
}

// windowed returns a scanner that sees only n bytes at a time, unless it needs more. It works like one for a frame that
// streams.
func windowed(body []byte, n int) *scanner {
	at := 0
	return &scanner{unbuffered: len(body), window: func(done, want int) ([]byte, error) {
		at += done
		if want > 0 {
			want = max(want, n)
		}
		return body[at:min(len(body), at+want)], nil
	}}
}

// FuzzScan reads any bytes as a response. The code must not panic, and the result must be the same for the whole frame
// and for parts. If codec or kmsg can read the bytes strictly, the results must agree.
func FuzzScan(f *testing.F) {
	frametest.Seeds(f, "response", func(g frametest.Frame) {
		for i, k := range tailedKeys {
			if k.key == g.Key {
				f.Add(uint8(i), uint8(g.Version-k.from), uint8(5), g.Bytes[9:])
			}
		}
	})

	f.Fuzz(func(t *testing.T, which, version, window uint8, body []byte) {
		k := tailedKeys[int(which)%len(tailedKeys)]
		v := k.from + int16(version)%k.versions
		a, tail, err := walked(k.key, v, body)
		pieces := &Response{Key: k.key, Version: v, CollectResults: true, Delivered: &leases.FetchResult{}}

		inPieces := pieces.scanUpToEndpoints(windowed(body, int(window)))
		atOnce := (&Response{Key: k.key, Version: v}).scanUpToEndpoints(&scanner{buf: body})
		if (inPieces == nil) != (atOnce == nil) || inPieces != nil && !errors.Is(inPieces, ErrBadFrame) {
			t.Fatalf("scan error: got %v in pieces and %v at once, want both nil or both a bad frame", inPieces, atOnce)
		}
		if err == nil && (!reflect.DeepEqual(pieces.Reply, a.Reply) || len(a.Reply.Partitions) > len(body) ||
			len(a.leaders) > len(body)) {
			t.Fatalf("reply: got %+v in pieces and %+v at once, want them equal and bounded by the body",
				pieces.Reply, a.Reply)
		}

		if err == nil {
			for i := range a.Delivered.Partitions { // records are not available if the frame streams
				a.Delivered.Partitions[i].Records = nil
			}
			if !reflect.DeepEqual(pieces.Delivered.Partitions, a.Delivered.Partitions) {
				t.Fatalf("deliveries: got %+v in pieces and %+v at once, want them equal",
					pieces.Delivered, a.Delivered)
			}
		}

		if k.key == codec.KeyShareFetch {
			var m codec.ShareFetchResponse
			if o, _ := m.Decode(body, 0, v); o == codec.Exact {
				compareShareFetch(t, v, body)
			}
			return
		}

		m := kmsg.ResponseForKey(k.key)
		if decodeStrictly(m, v, body) != nil {
			return
		}
		if err != nil {
			t.Fatalf("kmsg decodes the body, but the scanner fails: %v", err)
		}

		var endpoints []endpoint
		switch m := m.(type) {
		case *kmsg.ProduceResponse:
			for _, b := range m.Brokers {
				endpoints = append(endpoints, endpointOf(b.NodeID, b.Host, b.Port, b.Rack))
			}
		case *kmsg.FetchResponse:
			for _, b := range m.Brokers {
				endpoints = append(endpoints, endpointOf(b.NodeID, b.Host, b.Port, b.Rack))
			}
		}

		if !sameEndpoints(tail.endpoints, endpoints) {
			t.Fatalf("endpoints %v, want %v", tail.endpoints, endpoints)
		}
	})
}

// FuzzTail reads any bytes as the end of a response. It then writes them with another host, but with the same size.
func FuzzTail(f *testing.F) {
	frametest.Seeds(f, "response", func(g frametest.Frame) {
		for _, k := range tailedKeys {
			s := &scanner{buf: g.Bytes[9:]}
			if k.key == g.Key && (&Response{Key: g.Key, Version: g.Version}).scanUpToEndpoints(s) == nil {
				f.Add(g.Key == codec.KeyShareFetch, "proxy.example", s.buf[s.pos:])
			}
		}
	})

	f.Fuzz(func(t *testing.T, share bool, host string, p []byte) {
		key := codec.KeyFetch
		if share {
			key = codec.KeyShareFetch
		}

		is, err := readTail(key, p)
		if err != nil || len(host) > 32767 {
			return
		}

		again, err := readTail(key, is.appendTo(nil, 0))
		if err != nil || !sameEndpoints(again.endpoints, is.endpoints) || len(again.otherTags) != len(is.otherTags) {
			t.Fatalf("re-encoded tail: error %v, got %+v, want %+v", err, again, is)
		}
		if len(is.endpoints) == 0 {
			return
		}

		for i := range is.endpoints {
			is.endpoints[i].host = host
		}

		want, others := slices.Clone(is.endpoints), is.otherTags
		fitted, ok := is.encodeToExactSize(len(p))
		if !ok && slices.ContainsFunc(others, func(o taggedField) bool { return o.tag >= 1<<20 }) {
			return // no tag number is left for a filler of every size
		}
		if again, err = readTail(key, fitted); err != nil || !ok || len(fitted) != len(p) {
			t.Fatalf("fitted tail: error %v, ok %v, got %d bytes, want %d", err, ok, len(fitted), len(p))
		}
		if len(again.endpoints) > 0 && !sameEndpoints(again.endpoints, want) || len(again.otherTags) < len(others) ||
			len(again.otherTags) > len(others)+1 {
			t.Fatalf("fitted tail: got %+v, want the new endpoints or none, and at most one more tag", again)
		}
	})
}
