package fetchlimit

import "github.com/ackproxy/ackproxy/policy/audit/event"

// HiddenDelivery and Offset say which records the proxy has taken to save a start offset, in the form of the audit log.
type (
	HiddenDelivery = event.HiddenDelivery
	Offset         = event.Offset
)

// maxQueuedHidden limits the hidden deliveries that wait for Report. Further ones are only in the proxy's log.
const maxQueuedHidden = 1 << 12

// RecordHiddenDelivery records a delivery that the proxy has taken to save a start offset. It returns at once.
func (t *Tracker) RecordHiddenDelivery(delivery HiddenDelivery) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.closed && len(t.hidden) < maxQueuedHidden {
		t.hidden = append(t.hidden, delivery)
		t.startReportLoop()
	}
}

func (t *Tracker) reportHiddenDeliveries() {
	t.mu.Lock()
	queued := t.hidden
	t.hidden = nil
	t.mu.Unlock()

	if t.Report == nil {
		return
	}
	for i := range queued {
		t.Report(event.KindHiddenDelivery, &event.Control{Kind: event.KindHiddenDelivery, Hidden: &queued[i]})
	}
}
