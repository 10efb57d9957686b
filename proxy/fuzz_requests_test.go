package proxy

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// FuzzRequests passes any bytes as a client's request, first a part and then the whole frame. The code must not panic
// or change the frame. The frame is either refused because of a protocol rule, or expects one answer. The data for
// observers must point into a copy.
func FuzzRequests(f *testing.F) {
	frametest.Seeds(f, "request", func(g frametest.Frame) { f.Add(uint8(g.Key), uint16(20), g.Bytes[4:]) })
	s := unmappable(f)
	f.Fuzz(func(t *testing.T, how uint8, first uint16, payload []byte) {
		frame := frameOf(payload)
		c := connOver(s, idle{}, collector{w: io.Discard})
		c.broker = &brokerState{addr: "upstream:9092"}
		c.broker.txnAckEnabled.Store(how&1 == 1)

		r := &requestHandler{conn: c, half: &c.link.Up}
		if how&2 == 2 {
			r.sasl = saslState{mechanism: "SCRAM-SHA-256", rawTokensLeft: int(how>>2) % 3}
		}

		before := slices.Clone(frame)
		act, err := taken(r, frame, int(first))
		if err == nil && act == relay.Buffer {
			var instead []byte
			if instead, err = r.HandleFrame(frame); instead != nil {
				t.Fatalf("%x became %x, want it unchanged", frame, instead)
			}
		}

		if !bytes.Equal(frame, before) {
			t.Fatalf("%x was written to: %x", before, frame)
		}
		if err != nil {
			if !errors.Is(err, relay.ErrBadFrame) && !errors.Is(err, errVersion) &&
				!errors.Is(err, frames.ErrNotKafka) {
				t.Fatal(err)
			}
			return
		}

		if n := int(c.inFlight.next - c.inFlight.done); n > 1 ||
			n == 0 && int16(binary.BigEndian.Uint16(frame[4:])) != codec.KeyProduce {
			t.Fatalf("requests in flight: got %d, want 1, or 0 for Produce", n)
		}

		for _, x := range c.inFlight.closeAndTakeUnmatched() {
			if x.outcome == nil {
				continue
			}
			if !bytes.Equal(x.outcome.Request.Frame, before) || x.flags&flagNotifyObservers == 0 ||
				x.outcome.Request.Decode != codec.Exact && x.outcome.Request.Problem == nil &&
					x.outcome.Request.Decode != codec.Opaque {
				t.Fatalf("got %+v, want an observed copy of the frame, with a Problem unless it is exact or opaque",
					x.outcome.Request)
			}

			clear(frame)
			hasAcknowledgements(&x.outcome.Request)
			if !bytes.Equal(x.outcome.Request.Frame, before) {
				t.Fatal("the copy is the loop's buffer")
			}
		}
	})
}

// taken shows a frame to the request loop as a half would: first n bytes, then all.
func taken(r *requestHandler, frame []byte, n int) (relay.Action, error) {
	for _, p := range [][]byte{frame[:min(len(frame), max(4, n))], frame} {
		if err := r.Check(p, int32(len(frame)-4)); err != nil {
			return relay.Undecided, err
		}
		if len(p) < r.HeaderSize() {
			continue
		}
		if act, err := r.BeginFrame(p, len(frame)); err != nil || act != relay.Undecided {
			return act, err
		}
	}

	return relay.Undecided, relay.ErrBadFrame
}
