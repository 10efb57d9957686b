package audit

import (
	"sync/atomic"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

var _ policy.Attacher = (*Auditor)(nil)

// Attach implements policy.Attacher. The host supplies what the Config has left out.
func (a *Auditor) Attach(host policy.Host) { a.host.Store(&host) }

// attachedHost knows nothing until Attach, because the auditor runs before its proxy exists.
type attachedHost struct{ atomic.Pointer[policy.Host] }

func (h *attachedHost) topicName(id codec.UUID) (name string, ok bool) {
	if host := h.Load(); host != nil {
		return host.TopicName(id)
	}
	return "", false
}

func (h *attachedHost) expectsTopicName(id codec.UUID) bool {
	host := h.Load()
	return host != nil && host.ExpectsTopicName(id)
}

func (h *attachedHost) deliveryLimit(group string) (limit int, known bool) {
	if host := h.Load(); host != nil {
		return host.DeliveryLimit(group)
	}
	return 0, false
}
