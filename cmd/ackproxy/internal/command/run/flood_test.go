package run

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// madeUp returns a ShareAcknowledge request for n offsets of alternating types that were never delivered, in an unknown
// group.
func madeUp(group string, n int) []byte {
	batch := codec.AckBatch{LastOffset: int64(n - 1), Types: make([]byte, n)}
	for i := range batch.Types {
		batch.Types[i] = byte(1 + i%2)
	}

	var p codec.AckPartition
	p.Batches.Append(batch)
	topic := codec.AckTopic{TopicID: codec.UUID{1}}
	topic.Partitions.Append(p)
	m := codec.ShareAcknowledgeRequest{GroupID: []byte(group), MemberID: []byte("m"), ShareSessionEpoch: 1}
	m.Topics.Append(topic)
	frame := []byte{0, 0, 0, 0, 0, 79, 0, 1, 0, 0, 0, 7, 0, 1, 'c', 0} // client id "c", no tags
	frame = m.Append(frame, 1)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// False claims of clients each cost one audit line. They create no metrics, and cannot control a terminal.
func TestFlood(t *testing.T) {
	t.Parallel()
	audit := filepath.Join(t.TempDir(), "audit.jsonl")
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--audit", "file:"+audit)

	c := p.Dial()
	const requests, each = 20, 100_000
	for i := range requests {
		clitest.RoundTrip(t, c, madeUp(fmt.Sprintf("invented\x1b[31m-%d", i), each))
	}

	// with start and status
	written := fmt.Sprintf(`ackproxy_audit_events_total{result="written",stream="audit"} %d`, 2+requests)
	testkit.Eventually(t, written, func() bool {
		_, metrics := p.Get("/metrics")
		return strings.Contains(metrics, written)
	})

	_, metrics := p.Get("/metrics") // the last scrape may have read the groups before the counter
	if strings.Contains(metrics, "invented") || strings.Contains(metrics, "\x1b") {
		t.Error("an invented group has series")
	}

	c.Close()
	p.Signal(syscall.SIGTERM)
	p.Wait()

	text, err := os.ReadFile(audit)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), `"type":"share.summary"`); n != requests || len(text) > requests*2000 {
		t.Errorf("got %d summaries in %d bytes after %d requests of %d bytes, want one summary and at most 2000 bytes each",
			n, len(text), requests, each)
	}
}
