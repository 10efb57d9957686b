//go:build frameworks

package frameworks

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	podsPerGroup = 2
	// patience covers several expired locks.
	patience = 5 * time.Minute
)

// groupSettings has twice the usual lock. With its defaults, Quarkus can hold a batch for a whole usual lock, and can
// then stop for good, also without a proxy.
var groupSettings = map[string]string{"share.record.lock.duration.ms": "60000"}

// pod is a process of an application. It has an invoice topic of its own, which shows who did the work.
type pod struct {
	name, dir, invoiceTopic string
	sidecar                 *gateway.Gateway // nil in the direct group
}

type shareGroup struct {
	name string
	pods []*pod
}

func (g *shareGroup) invoiceTopics() (topics []string) {
	for _, p := range g.pods {
		topics = append(topics, p.invoiceTopic)
	}
	return topics
}

// rig has one topic of purchases, and two groups of one application that read it: behind sidecars, and directly.
type rig struct {
	*testing.T
	cluster         *kafka.Cluster
	app             application
	topic           string
	dir, rulesFile  string
	proxied, direct *shareGroup
	ledger          *ledger
	purchaseCount   int
}

func newRig(t *testing.T, cluster *kafka.Cluster, app application, topic, dir string) *rig {
	r := &rig{T: t, cluster: cluster, app: app, topic: topic, dir: dir, rulesFile: filepath.Join(dir, "rules.yaml")}
	noError(t, os.MkdirAll(dir, 0o755))
	noError(t, os.WriteFile(r.rulesFile, []byte("rules: []\n"), 0o600))
	r.createTopic(topic)
	r.createTopic(r.deadLetterTopic())

	r.proxied = r.startGroup(topic+"-proxied", true)
	r.direct = r.startGroup(topic+"-direct", false)
	topics := slices.Concat(r.proxied.invoiceTopics(), r.direct.invoiceTopics(), []string{topic, r.deadLetterTopic()})
	r.ledger = followTopics(t, cluster, topics...)

	r.awaitMembers(r.proxied, podsPerGroup)
	r.awaitMembers(r.direct, podsPerGroup)
	return r
}

func (r *rig) deadLetterTopic() string { return "dlq." + r.topic }

func (r *rig) createTopic(name string) {
	_, err := r.cluster.CreateTopic(r.Context(), name, 1)
	noError(r, err)
}

func (r *rig) startGroup(name string, hasSidecars bool) *shareGroup {
	noError(r, r.cluster.ShareGroup(r.Context(), name, groupSettings))
	g := &shareGroup{name: name}
	for i := range podsPerGroup {
		p := &pod{name: fmt.Sprint(name, "-", i)}
		p.dir = filepath.Join(r.dir, p.name)
		p.invoiceTopic = p.name + "-invoices"
		noError(r, os.Mkdir(p.dir, 0o755))
		r.createTopic(p.invoiceTopic)

		brokers := r.cluster.Bootstrap()
		if hasSidecars {
			r.startSidecar(p)
			brokers = p.sidecar.Bootstrap()
		}
		r.app.start(r.T, p, brokers, name, r.topic)
		g.pods = append(g.pods, p)
	}
	return g
}

func (r *rig) startSidecar(p *pod) {
	args, err := deadletter.Configure(p.dir, r.cluster.Bootstrap(), "", nil)
	noError(r, err)
	p.sidecar, err = gateway.Start(r.Context(), gateway.Options{
		Upstream: r.cluster.Bootstrap(),
		Brokers:  len(r.cluster.Nodes),
		Dir:      p.dir,
		Args:     append(args, "--rules", r.rulesFile),
		Env:      []string{"ACKPROXY_AUDIT_INSTANCE=" + p.name},
	})
	noError(r, err)
	r.Cleanup(func() {
		if p.sidecar.Running() {
			noError(r, p.sidecar.Kill())
		}
	})
}

// await polls slowly, because its conditions ask the broker or copy the ledger.
func (r *rig) await(what string, isMet func() bool) {
	r.Helper()
	testkit.Within(r, patience, what, func() bool {
		time.Sleep(250 * time.Millisecond)
		return isMet()
	})
}

// awaitMembers waits until the broker has as many members as some pods have threads.
func (r *rig) awaitMembers(g *shareGroup, pods int) {
	r.Helper()
	want := pods * r.app.threads
	r.await(fmt.Sprintf("%d members of %s", want, g.name), func() bool {
		described := sharelag.TakeSnapshot(r.Context(), r.cluster.Client(), g.name).Groups[g.name]
		return described != nil && len(described.Members) == want
	})
}

// produce writes purchases in batches of ten, and returns their ids.
func (r *rig) produce(count int) (ids []string) {
	var records []*kgo.Record
	for range count {
		r.purchaseCount++
		id := fmt.Sprint("purchase-", r.purchaseCount)
		ids = append(ids, id)
		records = append(records, &kgo.Record{Topic: r.topic, Key: []byte(id), Value: []byte(purchaseJSON(id))})
	}

	for batch := range slices.Chunk(records, 10) {
		noError(r, r.cluster.Client().ProduceSync(r.Context(), batch...).FirstErr())
	}
	return ids
}

func (r *rig) workOf(g *shareGroup, ids []string) work {
	return r.ledger.workOn(ids, g.invoiceTopics()...)
}

// awaitSettled waits until both groups have no lag.
func (r *rig) awaitSettled() {
	r.Helper()
	for _, g := range []*shareGroup{r.proxied, r.direct} {
		r.await("a lag of 0 in "+g.name, func() bool {
			lag, err := r.cluster.ShareLag(r.Context(), g.name, r.topic, 1)
			return err == nil && lag == 0
		})
	}
}

// awaitFinished waits until both groups have an invoice for each purchase.
func (r *rig) awaitFinished(ids []string) {
	r.Helper()
	for _, g := range []*shareGroup{r.proxied, r.direct} {
		r.await("all invoices of "+g.name, func() bool { return len(r.workOf(g, ids).finishedAt) == len(ids) })
	}
}

func (r *rig) ackproxy(args ...string) {
	r.Helper()
	program, err := gateway.Program()
	noError(r, err)
	if out, err := exec.CommandContext(r.Context(), program, args...).CombinedOutput(); err != nil {
		r.Fatalf("ackproxy %q: %v\n%s", args, err, out)
	}
}

// editRules runs a command that can be repeated once for each sidecar, so that all have the change afterwards.
func (r *rig) editRules(args ...string) {
	r.Helper()
	for _, p := range r.proxied.pods {
		r.ackproxy(append(args, "--admin", p.sidecar.Admin)...)
	}
}

func (r *rig) auditEvents(kind string) (events []*event.Event) {
	for _, p := range r.proxied.pods {
		text, err := os.ReadFile(p.sidecar.Audit)
		noError(r, err)
		complete := text[:bytes.LastIndexByte(text, '\n')+1]
		for line := range bytes.Lines(complete) {
			e, err := event.Parse(line)
			noError(r, err)
			if e.Type == kind {
				events = append(events, e)
			}
		}
	}
	return events
}

// compareAuditWithLedger stops the sidecars. In their logs, each Accept must have an invoice, and each invoice a
// delivery. A Renew counts as a delivery, because Quarkus then gets the record from its library again, and repeats it.
func (r *rig) compareAuditWithLedger() {
	for _, p := range r.proxied.pods {
		noError(r, p.sidecar.Stop())
	}

	idAt := map[int64]string{}
	for _, purchase := range r.ledger.entries(r.topic) {
		idAt[purchase.Offset] = string(purchase.Key)
	}

	accepts := map[string]int{}
	deliveries := map[string]int{}
	countsByAckType := map[string]map[string]int{event.AckAccept: accepts, event.AckRenew: deliveries}
	countRange := func(counts map[string]int, first, last int64) {
		for offset := first; offset <= last; offset++ {
			counts[idAt[offset]]++
		}
	}

	for _, e := range r.auditEvents(event.TypeAcquire) {
		for _, acquired := range e.Lease.Ranges {
			countRange(deliveries, int64(acquired.First), int64(acquired.Last))
		}
	}
	for _, e := range r.auditEvents(event.TypeAck) {
		for _, asked := range e.Ack.Asked {
			if counts, isCounted := countsByAckType[asked.Type]; isCounted {
				countRange(counts, int64(asked.First), int64(asked.Last))
			}
		}
	}

	invoices := map[string]int{}
	for _, invoice := range r.ledger.entries(r.proxied.invoiceTopics()...) {
		invoices[string(invoice.Key)]++
	}
	for _, id := range idAt {
		if accepts[id] == 0 || invoices[id] < accepts[id] || invoices[id] > deliveries[id] {
			r.Errorf("%s has %d Accepts, %d invoices and %d deliveries, want at least one of each, in rising order",
				id, accepts[id], invoices[id], deliveries[id])
		}
	}
}
