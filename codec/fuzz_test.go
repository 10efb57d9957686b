package codec

import (
	"bytes"
	"hash/crc32"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// bodies adds the body of every golden frame to a fuzz test, whatever its API is.
func bodies(f *testing.F) {
	for _, g := range goldenFrames(f) {
		i := Inspect(g.frame, g.query(), nil)
		f.Add(uint8(g.Version), g.frame[i.Body:])
	}
}

// kmsgBody is the common interface of kmsg's requests and responses.
type kmsgBody interface {
	SetVersion(int16)
	ReadFrom([]byte) error
	AppendTo([]byte) []byte
}

func FuzzShareFetchRequest(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[ShareFetchRequest](t, body, int16(version%3), kmsg.NewPtrShareFetchRequest(),
			(*counter).shareFetchRequest)
	})
}

func FuzzShareFetchResponse(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[ShareFetchResponse](t, body, int16(version%3), kmsg.NewPtrShareFetchResponse(),
			(*counter).shareFetchResponse)
	})
}

func FuzzShareAcknowledgeRequest(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[ShareAcknowledgeRequest](t, body, int16(version%3), kmsg.NewPtrShareAcknowledgeRequest(),
			(*counter).shareAcknowledgeRequest)
	})
}

func FuzzShareAcknowledgeResponse(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[ShareAcknowledgeResponse](t, body, int16(version%3), kmsg.NewPtrShareAcknowledgeResponse(),
			(*counter).shareAcknowledgeResponse)
	})
}

func FuzzAddRaftVoterRequest(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[AddRaftVoterRequest](t, body, int16(version%2), kmsg.NewPtrAddRaftVoterRequest(),
			(*counter).addRaftVoterRequest)
	})
}

func FuzzAddRaftVoterResponse(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		checkBody[AddRaftVoterResponse](t, body, int16(version%2), kmsg.NewPtrAddRaftVoterResponse(),
			(*counter).addRaftVoterResponse)
	})
}

func FuzzTxnShareAcknowledgeRequest(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, _ uint8, body []byte) {
		checkBody[TxnShareAcknowledgeRequest](t, body, 0, nil, (*counter).txnShareAcknowledgeRequest)
	})
}

func FuzzTxnShareAcknowledgeResponse(f *testing.F) {
	bodies(f)
	f.Fuzz(func(t *testing.T, _ uint8, body []byte) {
		checkBody[TxnShareAcknowledgeResponse](t, body, 0, nil, (*counter).txnShareAcknowledgeResponse)
	})
}

type coder[M message] interface {
	*M
	Decode(body []byte, at int, version int16) (Outcome, *Problem)
	Append(dst []byte, version int16) []byte
}

// checkBody checks everything that must be true for any bytes that are read as a message.
func checkBody[M message, P coder[M]](
	t *testing.T,
	body []byte,
	version int16,
	other kmsgBody,
	count func(*counter, *M),
) {
	const at = 100
	var m M
	o, p := P(&m).Decode(body, at, version)
	tr := newTreeTracer(t)
	tr.next = at
	var m2 M

	o2, p2, n := decodeWithDiagnostics(&m2, body, at, version, tr)
	if o != o2 || !reflect.DeepEqual(p, p2) {
		t.Fatalf("Decode() = %v, %v, but the diagnostic walk gives %v, %v", o, p, o2, p2)
	}
	if (o == Exact) != (p == nil) || p != nil && (p.At < at || p.At > at+len(body) || p.Reason == "") {
		t.Fatalf("got %v with problem %v, want a problem inside the body unless it is exact", o, p)
	}

	c := counter{t: t, left: len(body)}
	count(&c, &m)
	if o == Anomalous {
		if c.left != len(body) || !reflect.ValueOf(m).IsZero() {
			t.Fatalf("something is left of an anomalous body: %+v", m)
		}
		return
	}

	tr.done(at + n)
	again := P(&m).Append(nil, version)
	checkKmsg(t, o, body, again, version, other)

	if o == Exact {
		if !bytes.Equal(again, body) {
			t.Fatalf("an exact body encodes differently:\n   %x\n-> %x", body, again)
		}
		checkAllocs[M, P](t, body, version, count)
		return
	}
	if bytes.Equal(again, body) {
		t.Fatalf("a body that is tolerated for %v encodes to the same bytes", p)
	}

	tr2 := newTreeTracer(t)
	var m3 M
	if o, p, _ := decodeWithDiagnostics(&m3, again, 0, version, tr2); o != Exact {
		t.Fatalf("%x\n-> %x is %v, want exact: %v", body, again, o, p)
	}

	wantEqual(t, "fields of the canonical form", withoutDefaults(tr2.section("fields")),
		withoutDefaults(tr.section("fields")))
}

// checkKmsg compares the result with kmsg. Like brokers, kmsg accepts trailing bytes and unordered tags. It writes tags
// in order, and only the last one for each number.
func checkKmsg(t *testing.T, o Outcome, body, canonical []byte, version int16, other kmsgBody) {
	if other == nil {
		return
	}

	other.SetVersion(version)
	if o == Tolerated && beyondInt32(body) {
		return
	}
	if err := other.ReadFrom(body); err != nil {
		t.Fatalf("the body is %v, but kmsg fails: %v", o, err)
	}
	if theirs := other.AppendTo(nil); !bytes.Equal(theirs, canonical) {
		t.Fatalf("the body is %v, but the encodings differ:\nours %x\nkmsg %x", o, canonical, theirs)
	}
}

// beyondInt32 reports whether a body may contain a uvarint that does not fit in an int32. Brokers drop the bits above
// 32, and read the rest as a signed number. kmsg does not.
func beyondInt32(body []byte) bool {
	ahead := 0 // number of preceding bytes that announce another one
	for _, b := range body {
		switch {
		case b >= 0x80:
			ahead++
			continue
		case ahead >= 4 && b >= 0x08:
			return true
		}
		ahead = 0
	}

	return false
}

// checkAllocs checks only one input in eight, because counting allocations stops all goroutines.
func checkAllocs[M message, P coder[M]](t *testing.T, body []byte, version int16, count func(*counter, *M)) {
	if crc32.ChecksumIEEE(body)%8 != 0 {
		return
	}

	c := counter{t: t}
	var m M // it escapes here, because it is decoded through a type parameter
	allocs := testing.AllocsPerRun(8, func() {
		if o, _ := P(&m).Decode(body, 0, version); o != Exact {
			t.Errorf("decode outcome: got %v, want exact", o)
		}
		c.left = len(body)
		count(&c, &m)
	})
	if allocs > 0 {
		t.Errorf("%v allocations to decode %d bytes and to look at every element", allocs, len(body))
	}
}

// withoutDefaults removes the tagged fields of TxnShareAcknowledge responses that have their default value, as writers
// do.
func withoutDefaults(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := map[string]any{}
		for name, e := range v {
			if e = withoutDefaults(e); e != nil {
				out[name] = e
			}
		}
		if leader, ok := out["LeaderId"]; ok && len(out) == 2 && leader == num(-1) && out["LeaderEpoch"] == num(-1) {
			return nil
		}
		return out
	case []any:
		out := []any{}
		for _, e := range v {
			out = append(out, withoutDefaults(e))
		}
		if len(out) == 0 {
			return nil
		}
		return out
	}

	return v
}

func FuzzRequestHeader(f *testing.F) {
	for _, g := range goldenFrames(f) {
		f.Add(g.frame, int16(0))
		f.Add(g.frame, g.Key)
	}

	f.Fuzz(func(t *testing.T, frame []byte, txnKey int16) {
		h, body, o, p := DecodeRequestHeader(frame, txnKey)
		if (p == nil) != (o == Exact || o == Opaque) {
			t.Fatalf("got %v with problem %v, want a problem only if tolerated or anomalous", o, p)
		}

		checkInspection(t, frame, txnKey, o)
		if o == Anomalous {
			return
		}

		again := h.Append(nil)
		if exact := bytes.Equal(again, frame[4:body]); exact != (o != Tolerated) {
			t.Fatalf("the header is %v, want a different encoding only if tolerated:\n   %x\n-> %x",
				o, frame[4:body], again)
		}

		whole := append(make([]byte, 4), again...)
		SetSize(whole)
		h2, _, o2, p2 := DecodeRequestHeader(whole, txnKey)
		if o2 != Exact && o2 != Opaque {
			t.Fatalf("%x\n-> %x is %v, want exact or opaque: %v", frame, whole, o2, p2)
		}

		if h2.APIKey != h.APIKey || h2.APIVersion != h.APIVersion || h2.CorrelationID != h.CorrelationID ||
			h2.Version != h.Version || !bytes.Equal(h2.ClientID, h.ClientID) ||
			(h2.ClientID == nil) != (h.ClientID == nil) {
			t.Fatalf("the header changed in a round trip: %+v\n-> %+v", h, h2)
		}
	})
}

// checkInspection reads the frame as a request and as a response.
func checkInspection(t *testing.T, frame []byte, txnKey int16, header Outcome) {
	for _, kind := range []Kind{Request, Response} {
		tr := newTreeTracer(t)
		i := Inspect(frame, Query{Kind: kind, APIKey: txnKey, TxnKey: txnKey}, tr)
		if len(tr.stack) != 1 {
			t.Fatal("not everything that was opened was closed")
		}
		if (i.Problem == nil) != (i.Outcome == Exact || i.Outcome == Opaque) {
			t.Fatalf("got %v with problem %v, want a problem only if tolerated or anomalous", i.Outcome, i.Problem)
		}
		if kind == Request && header != Opaque && i.Outcome < header {
			t.Fatalf("the frame is %v, want no better than its header, which is %v", i.Outcome, header)
		}
		if i.Outcome == Exact {
			tr.done(len(frame))
		}
	}
}
