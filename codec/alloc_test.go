package codec

import "testing"

// Decoding a message and reading all its batches needs no allocation, however many batches there are.
func TestNoAllocations(t *testing.T) {
	for name, body := range map[string][]byte{
		"one batch":  ackBody(1, 1, 1, 1),
		"a thousand": ackBody(10, 10, 10, 10),
		"many types": ackBody(1, 1, 300, 200),
		"more types": ackBody(1, 1, 3, 20_000),
		"tags":       taggedAckBody(),
	} {
		want, got := 0, 0
		for topic := range mustDecode(t, body, 2).Topics.All() {
			for p := range topic.Partitions.All() {
				want += p.Batches.Len()
			}
		}

		allocs := testing.AllocsPerRun(10, func() {
			got = 0
			var m ShareAcknowledgeRequest
			if o, p := m.Decode(body, 0, 2); o != Exact {
				t.Errorf("Decode() = %v, %v, want exact", o, p)
			}

			for topic := range m.Topics.All() {
				for p := range topic.Partitions.All() {
					for b := range p.Batches.All() {
						if b.LastOffset-b.FirstOffset+1 == int64(len(b.Types)) {
							got++
						}
					}
				}
			}
		})
		if allocs != 0 || got != want || want == 0 {
			t.Errorf("%s: got %v allocations and %d batches, want 0 and %d", name, allocs, got, want)
		}
	}
}

// taggedAckBody returns a body with unknown tags in a batch, so that the batch needs a walk.
func taggedAckBody() []byte {
	b := AckBatch{Types: []byte{1}}
	b.Tags.Append(7, []byte("seven"))
	m := ackRequest(b, b)
	return m.Append(nil, 2)
}

// Reading a header needs no allocation either.
func TestHeadersAllocateNothing(t *testing.T) {
	frame := requestFrame(KeyShareAcknowledge, 2, nil)
	if n := testing.AllocsPerRun(10, func() {
		if _, _, o, _ := DecodeRequestHeader(frame, 0); o != Exact {
			t.Errorf("decode outcome: got %v, want exact", o)
		}
	}); n != 0 {
		t.Errorf("allocations: got %v, want 0", n)
	}
}

// A million batches in one partition take no memory in addition to the bytes of the frame.
func TestManyBatchesCostTheirBytes(t *testing.T) {
	body := ackBody(1, 1, 1_000_000, 1)
	var m ShareAcknowledgeRequest
	// The count covers the whole process. The average of several runs is rounded down, so it leaves out what the
	// runtime does once.
	if n := testing.AllocsPerRun(10, func() {
		if o, p := m.Decode(body, 0, 2); o != Exact {
			t.Errorf("Decode() = %v, %v, want exact", o, p)
		}
	}); n != 0 {
		t.Errorf("allocations: got %v, want 0", n)
	}
}
