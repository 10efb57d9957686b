package codec

import (
	"reflect"
	"testing"
)

// Decode leaves nothing of the previous content of a message, such as a field that exists only in a later version.
func TestDecodeClearsMessage(t *testing.T) {
	for _, c := range []struct {
		used, fresh interface {
			Decode(body []byte, at int, version int16) (Outcome, *Problem)
			Append(dst []byte, version int16) []byte
		}
	}{
		{&ShareFetchRequest{IsRenewAck: true, ShareAcquireMode: 1, MaxRecords: 7, BatchSize: 7}, &ShareFetchRequest{}},
		{&ShareFetchResponse{AcquisitionLockTimeoutMs: 30000}, &ShareFetchResponse{}},
		{&ShareAcknowledgeRequest{IsRenewAck: true}, &ShareAcknowledgeRequest{}},
		{&ShareAcknowledgeResponse{AcquisitionLockTimeoutMs: 30000}, &ShareAcknowledgeResponse{}},
	} {
		body := c.fresh.Append(nil, 0)
		c.fresh.Decode(body, 0, 0)
		if o, p := c.used.Decode(body, 0, 0); o != Exact || !reflect.DeepEqual(c.used, c.fresh) {
			t.Errorf("reused message (%v, %v): got %+v, want %+v", o, p, c.used, c.fresh)
		}
	}
}
