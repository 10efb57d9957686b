package dlq

import (
	"encoding/json"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/policy"
)

// Dead letters in a spool that ends with the pod are reported as lost. A container that restarts in the pod corrects
// that.
func TestEphemeralSpool(t *testing.T) {
	t.Parallel()
	r := newImpatientRig(t)
	up := r.down(kerr.NotEnoughReplicas)

	config, err := json.Marshal(r.config)
	if err != nil {
		t.Fatal(err)
	}

	reports := make(chan policy.DeadLetterReport, 10)
	start := func() {
		deps := Deps{
			StateDir:     r.state,
			Notify:       r.notices.add,
			Now:          r.now,
			Ephemeral:    true,
			DeadLettered: func(l policy.DeadLetterReport) { reports <- l },
		}
		if r.policy, err = New(t.Context(), "dlq", config, deps); err != nil {
			t.Fatal(err)
		}
	}

	start()
	r.keep(2)
	r.decide(r.request(1, reject(0, 1)))
	r.policy.Close()

	if len(reports) != 1 || !r.notices.has("dead letters are lost from the spool: 2 in") {
		t.Fatalf("got %d reports and notices %q, want 1 report and a notice of 2 lost dead letters",
			len(reports), r.notices.all)
	}
	if l := <-reports; !l.Lost || l.First != 0 || l.Last != 1 || l.SourceTopic != "orders" {
		t.Errorf("report: got %+v, want offsets 0-1 of orders as lost", l)
	}

	up()
	start()
	r.policy.Flush(t.Context())
	r.policy.Close()

	if len(reports) != 1 {
		t.Fatalf("reports after the restart: got %d, want 1", len(reports))
	}
	if l := <-reports; l.Lost || l.Spooled || l.First != 0 || l.Last != 1 || l.Payload != "full" {
		t.Errorf("report: got %+v, want offsets 0-1 as produced with full payload", l)
	}
}
