package audit

import (
	"crypto/sha256"
	"testing"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// The second run was killed after it had offered lines to a sink, and before it had stored its own head.
func TestRunThatLeftOnlyOfferedLines(t *testing.T) {
	t.Parallel()
	hashes := make([]byte, 3*sha256.Size)
	storage := journalStorage{
		previous: journal.Run{Stream: "first", First: 1, Hashes: hashes, Stopped: true},
		offered:  journal.Run{Stream: "second", First: 1, Hashes: hashes},
	}
	output := &sinkOutput{lastSeqByStream: map[string]uint64{"second": 2}}

	runs := storage.earlierRunsNeedingDigest([]*sinkOutput{output})
	if len(runs) != 2 || runs[1].Stream != "second" || runs[1].First != 1 || runs[1].Last() != 2 {
		t.Errorf("got digests for %+v, want the first run, and the lines 1 and 2 of the second", runs)
	}

	for lastInSink, want := range map[string]string{"first": "", "second": "", "not journalled": "not journalled"} {
		output.previous = event.Previous{Ended: event.CutOff, Stream: lastInSink}
		if got := storage.findRunWithUnknownEnd([]*sinkOutput{output}); got != want {
			t.Errorf("the sink ends within the run %q: got the unknown end %q, want %q", lastInSink, got, want)
		}
	}
}
