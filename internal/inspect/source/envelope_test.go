package source

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

func TestDamagedEnvelopeCountsOnce(t *testing.T) {
	t.Parallel()
	wrapped := envelope.Append(nil, []byte(`{"v":1,"type":"share.ack"}`))
	for _, damaged := range [][]byte{wrapped[:len(wrapped)-4], []byte(`{"ackproxy":{"type":"share.ack"}}`)} {
		var u unwrapper
		u.appendEventsFromLine(nil, damaged)
		if u.unreadable != 1 {
			t.Errorf("%s counts as %d unreadable events, want 1", damaged, u.unreadable)
		}
	}
}
