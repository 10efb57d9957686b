package audit

import (
	"unsafe"

	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/internal/prefetch"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

func init() {
	plain.Adapt = func(o policy.Observer) plain.Observer {
		if a, ok := o.(*Auditor); ok {
			return plainObserver{a}
		}
		return nil
	}
}

// plainObserver lets package proxy log the usual request without an Outcome.
type plainObserver struct{ auditor *Auditor }

// Recorder implements plain.Observer.
func (o plainObserver) Recorder(client *policy.Client, group, member string) plain.Recorder {
	r := &recorder{auditor: o.auditor, connection: client.Conn.ID}
	r.sender.Set(client, group, member)
	r.partitionWeight = join.PartitionWeight(&r.sender.Actor)
	return r
}

// recorder writes the records of one member of a client. Its fields do not change.
type recorder struct {
	auditor         *Auditor
	connection      string
	partitionWeight int
	sender          record.Sender
}

// Intend implements plain.Recorder. It leaves all failures to Auditor.Intend.
func (r *recorder) Intend(x *plain.Exchange) bool {
	a := r.auditor
	s := a.storage
	if s.broken || s.required && a.sequencer.Blocked() || join.IsLarge(len(x.Partitions), r.partitionWeight, x.Ranges()) {
		return false
	}
	e := r.newEntry(anyDelivered(x.Held))
	e.Data = record.AppendPlainRequest(e.Data, &r.sender, x, a.lookup)
	if s.intents && a.journal.Intend(nil, e) != nil {
		e.Free()
		return false
	}
	x.Intent = e
	x.Targets = e.AnswerTargets
	return true
}

// Observe implements plain.Recorder.
func (r *recorder) Observe(x *plain.Exchange, decision *policy.Decision) {
	a := r.auditor
	reply := &x.Reply
	e := x.Intent.(*journal.Entry)
	if !a.storage.intents {
		e.Data = record.AppendReply(e.Data, decision, "", reply)
		a.add(nil, e)
		return
	}
	spare := e.Data[len(e.Data):] // the journal does not read it
	a.journal.CompleteEntry(e, record.AppendReply(spare, decision, "", reply), consents(reply))
}

// Delivered implements plain.Recorder.
func (r *recorder) Delivered(d *policy.Delivery) {
	a := r.auditor
	if a.learn(d) {
		e := r.newEntry(true)
		e.Data = record.AppendDeliveryOf(e.Data, &r.sender, d, a.lookup)
		a.add(nil, e)
	}
}

// Prefetch implements plain.Recorder.
func (r *recorder) Prefetch(x *plain.Exchange) {
	prefetch.Start(r, unsafe.Offsetof(r.sender)+record.EncodingSize)
	if x != nil && x.Intent != nil {
		prefetch.Value(x.Intent.(*journal.Entry))
		x.Targets[0].Prefetch()
		x.Targets[1].Prefetch()
	}
}

func (r *recorder) newEntry(confirmed bool) *journal.Entry {
	e := journal.NewEntry(fair.Owner{Connection: r.connection, Confirmed: confirmed})
	e.Sender = &r.sender
	return e
}
