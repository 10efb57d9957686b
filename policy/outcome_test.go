package policy

import "testing"

func TestOutcomeIsReused(t *testing.T) {
	for range 100 { // the pool may drop what it gets
		o := NewOutcome(Undecodable, []byte("frame"))
		o.Note, o.Request.Software = "note", "software"
		o.Reply.Partitions = append(o.Reply.Partitions, PartitionResult{Partition: 7, ErrorMessage: "message"})
		o.Retain()
		o.Release()

		if string(o.Request.Frame) != "frame" || o.Note != "note" {
			t.Fatal("a retained outcome has changed, want its frame and note intact")
		}

		o.Release()
		again := NewOutcome(Acknowledgement, nil)
		if again.Note != "" || again.Request.Software != "" || len(again.Reply.Partitions) != 0 ||
			len(again.Request.Frame) != 0 {
			t.Fatalf("reused outcome: got %+v, want it empty", again)
		}
		if cap(again.Reply.Partitions) > 0 && again.Reply.Partitions[:1][0] != (PartitionResult{}) {
			t.Fatal("a released outcome retains a partition result, want it cleared")
		}
		again.Release()
	}
}

func TestOutcomeDoesNotKeepLargeFrames(t *testing.T) {
	for range 100 {
		NewOutcome(Undecodable, make([]byte, maxPooledFrameBytes+1)).Release()
		if o := NewOutcome(Undecodable, nil); cap(o.Request.Frame) > maxPooledFrameBytes {
			t.Fatalf("a pooled outcome retains %d bytes, want at most %d", cap(o.Request.Frame), maxPooledFrameBytes)
		}
	}
}

func TestReleaseLiteralOutcome(t *testing.T) {
	o := &Outcome{Note: "note"}
	o.Retain()
	o.Release()
	o.Release()
	if o.Note != "note" {
		t.Fatalf("note after Release: got %q, want it unchanged", o.Note)
	}
}
