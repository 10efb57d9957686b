package dlq

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
)

// describeSpool is a proxystatus.Spool.
func (p *Policy) describeSpool() proxystatus.Letters {
	letters := proxystatus.Letters{Policy: p.name, Unknown: p.outbox != nil && !p.outbox.Usable()}
	store := p.outbox.Spool()
	if store == nil {
		return letters
	}
	for _, q := range store.Queues() {
		if outbox.IsRefused(q.Name()) {
			letters.Refused += q.Waiting()
		} else {
			letters.Waiting += q.Waiting()
		}
	}
	if _, age := store.Size(); letters.Waiting > 0 {
		letters.Oldest = time.Now().Add(-age).UTC().Truncate(time.Second)
	}
	return letters
}
