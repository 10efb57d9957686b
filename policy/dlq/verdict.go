package dlq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
)

const codeStorageError = 56 // KAFKA_STORAGE_ERROR, which is retriable

// save writes dead letters that were not produced to the spool. If the spool refuses one because too many wait there already, it tries to produce it in the remaining time.
func (w *work) save(ctx context.Context) {
	var failed []*item
	for it := range w.pending() {
		if w.policy.wantsSpool(it, w.group) {
			failed = append(failed, it)
		}
	}
	w.policy.spool(ctx, failed)
	for _, it := range failed {
		if it.fate == pending && errors.Is(it.err, errBacklog) && ctx.Err() == nil {
			w.policy.produceNow(ctx, it)
		}
	}
	for _, it := range failed {
		it.drop()
	}
}

// spool writes the dead letters of items to the spool. Those that could not be written stay pending. The others no longer
// need their memory.
func (p *Policy) spool(ctx context.Context, items []*item) {
	letters := make([]outbox.Letter, len(items))
	for i, it := range items {
		letters[i] = outbox.Letter{Record: it.record, Hold: &it.hold, Failed: it.err, Done: func(err error) {
			if err != nil {
				it.err = err
				return
			}
			it.fate = spooled
			it.drop()
		}}
	}
	p.outbox.Save(ctx, letters)
}

// verdict applies the first possible choice to each offset that has no dead letter.
func (w *work) verdict() policy.Verdict {
	var v policy.Verdict
	for i := range w.parts {
		p := &w.parts[i]
		for _, it := range p.items {
			if it.fate == pending {
				it.fate = w.policy.choose(it, w.group)
			}
			switch {
			case it.fate == forwarded && v.Cause != policy.CauseNoDeadLetter: // it has no edit that could state its cause
				v.Cause = causeOf(it.err)
			case it.fate >= released:
				v.Cause = policy.CauseNoDeadLetter
			}
			if it.durable() || it.isAlreadyDeadLetter() {
				v.DeadLetters = appendDeadLetter(v.DeadLetters, it.deadLetter(p.asked.TopicID, p.asked.Index))
			}
		}
		if p.over {
			v.Cause = policy.CauseNoDeadLetter
			w.whole(&v, p, w.policy.choose(&item{}, groups.Settings{}), errTooMany)
			continue
		}
		w.edits(&v, p)
		for _, f := range [...]fate{withheld, forwarded, closed} {
			if p.beyond && p.has(f) {
				w.policy.metrics.unseen.WithLabelValues(fateNames[f]).Inc()
			}
		}
	}
	w.tally(&v)
	if v.Close != policy.CloseNever {
		v.Edits = nil // nothing is forwarded
	}
	if v.Close != policy.CloseNever || len(v.DeadLetters) == 0 && v.Cause == policy.NoCause {
		v.Cause = policy.CauseNoDeadLetter
	}
	return v
}

// causeOf returns the cause for a record that has got no dead letter.
func causeOf(err error) policy.Cause {
	if errors.Is(err, errBreaker) {
		return policy.CauseBreakerOpen
	}
	return policy.CauseNoDeadLetter
}

// unwrittenEffects says what each choice of on_failure means for the operator.
var unwrittenEffects = map[fate]string{
	released:  "rejected records are released, and lose their delivery attempts",
	renewed:   "records that a policy would settle are renewed, and may block their partitions",
	withheld:  "acknowledgements of their partitions are withheld, which also holds up other records",
	forwarded: "rejected records are lost",
	closed:    "connections are closed",
}

// warnUnwritten logs why dead letters reach neither their topic nor the spool. The breaker logs by itself.
func (p *Policy) warnUnwritten(f fate, err error) {
	if effect := unwrittenEffects[f]; effect != "" && err != nil && !errors.Is(err, errBreaker) {
		p.notices.Say(fmt.Sprintf("dead letters cannot be written (%s), so %s", notices.Cause(err), effect), time.Minute)
	}
}

// wantsSpool reports whether the spool is the first choice that may work.
func (p *Policy) wantsSpool(it *item, g groups.Settings) bool {
	for _, c := range p.config.OnFailure {
		if c == Spool {
			return !it.final && it.record.Topic != ""
		}
		if c != Release || it.releasable(&g) {
			return false
		}
	}
	return false
}

// brake handles offsets while the breaker is open. Records that a Release would lose are still dead-lettered.
func (w *work) brake() {
	pass := w.policy.config.Breaker.Pass
	for it := range w.pending() {
		switch {
		case pass:
			it.fate = forwarded
			it.err = errBreaker
		case it.renewing:
			it.fate = renewed
			it.err = errBreaker
		case it.releasable(&w.group):
			it.fate = released
			it.err = errBreaker
		}
	}
}

// releasable reports whether the record will be delivered again if the Reject becomes a Release.
func (it *item) releasable(g *groups.Settings) bool {
	return it.asked == policy.Reject && g.ComesAgain(it.count)
}

// choose returns what to do with an offset that has no dead letter. The spool has already been tried.
func (p *Policy) choose(it *item, g groups.Settings) fate {
	if it.renewing { // that harms no other record, and the next Renew is another attempt
		return renewed
	}
	for _, c := range p.config.OnFailure {
		switch c {
		case Release: // at the delivery limit, a Release would archive the record
			if it.releasable(&g) {
				return released
			}
		case Withhold:
			return withheld
		case Forward:
			return forwarded
		case Close:
			return closed
		}
	}
	return withheld
}

// edits converts the results for a partition's offsets to edits.
func (w *work) edits(v *policy.Verdict, p *part) {
	for _, it := range p.items {
		if it.fate >= withheld {
			if it.fate == forwarded {
				continue
			}
			w.whole(v, p, it.fate, it.err)
			if it.fate == withheld { // everything in the partition is withheld, including what would have been released
				p.replace(released, withheld)
				p.replace(renewed, withheld)
				return
			}
		}
	}
	for _, it := range p.items {
		if it.fate == renewed {
			v.Edits = append(v.Edits, policy.Edit{TopicID: p.asked.TopicID, Partition: p.asked.Index, First: it.offset, Last: it.last(),
				Type: policy.Renew, Cause: causeOf(it.err), Reason: "no dead letter: " + notices.Cause(it.err)})
		}
		if it.fate == released {
			w.release(v, p, it.offset, it.last(), causeOf(it.err), notices.Cause(it.err))
			w.recheck(p.asked, it, it.last())
		}
	}
	for _, r := range p.unseen {
		w.release(v, p, r.First, r.Last, policy.CauseNotHeld, notHeld)
	}
}

// notHeld is the reason for changing a Reject to a Release, so that the broker checks it.
const notHeld = "the proxy did not see this member receive them"

// release changes a range of Rejects to Releases. If the previous edit ends there and has the same reason, that edit is
// extended.
func (w *work) release(v *policy.Verdict, p *part, first, last int64, cause policy.Cause, why string) {
	reason := "released, not rejected: " + why
	if n := len(v.Edits); n > 0 {
		prev := &v.Edits[n-1]
		samePartition := prev.TopicID == p.asked.TopicID && prev.Partition == p.asked.Index
		if samePartition && prev.Last+1 == first && prev.Reason == reason {
			prev.Last = last
			return
		}
	}
	v.Edits = append(v.Edits, policy.Edit{TopicID: p.asked.TopicID, Partition: p.asked.Index, First: first, Last: last,
		Action: policy.Change, Type: policy.Release, Cause: cause, Reason: reason})
}

func (p *part) has(f fate) bool {
	return slices.ContainsFunc(p.items, func(it *item) bool { return it.fate == f })
}

func (p *part) replace(from, to fate) {
	for _, it := range p.items {
		if it.fate == from {
			it.fate = to
		}
	}
}

// whole applies a result to all acknowledgements for a partition, including its Accepts. If the Accepts were forwarded,
// a client that repeats the whole request would have all of it refused.
func (w *work) whole(v *policy.Verdict, p *part, f fate, err error) {
	switch f {
	case closed:
		v.Close = policy.CloseBefore
	case withheld:
		ranges := p.asked.Ranges
		v.Edits = append(v.Edits, policy.Edit{TopicID: p.asked.TopicID, Partition: p.asked.Index, First: ranges[0].First,
			Last: ranges[len(ranges)-1].Last, Action: policy.Withhold, ErrorCode: codeStorageError,
			Cause: policy.CauseNoDeadLetter, Reason: "no dead letter: " + notices.Cause(err)})
	}
	if p.over {
		w.policy.metrics.unseen.WithLabelValues(fateNames[f]).Inc()
	}
}

// tally counts the results, and describes them in the verdict's reason.
func (w *work) tally(v *policy.Verdict) {
	var counts [len(fateNames)]int
	var errs [len(fateNames)]error
	var over, unseen, last, bare int
	var missing string
	for i := range w.parts {
		unseen += len(w.parts[i].unseen)
		if w.parts[i].over {
			over++
		}
		for _, it := range w.parts[i].items {
			n := int(it.more) + 1
			counts[it.fate] += n
			if it.asked == policy.Release && it.durable() {
				last += n
			}
			if it.missing != "" && !w.policy.config.OmitPayload && it.durable() {
				bare = bare + n
				missing = it.missing
			}
			if errs[it.fate] == nil {
				errs[it.fate] = it.err
			}
		}
	}
	var words []string
	for f, n := range counts {
		if n == 0 {
			continue
		}
		w.policy.metrics.fates[f].Add(float64(n))
		text := fmt.Sprintf("%d %s", n, fateNames[f])
		if errs[f] != nil {
			text += " (" + notices.Cause(errs[f]) + ")"
		}
		words = append(words, text)
		w.policy.warnUnwritten(fate(f), errs[f])
	}
	if last > 0 { // the explain command of earlier releases looks for this text
		words = append(words, fmt.Sprintf("%d for a release at the delivery limit", last))
	}
	if bare > 0 {
		words = append(words, fmt.Sprintf("%d without payload (unavailable: %s)", bare, missing))
	}
	if over > 0 {
		words = append(words, fmt.Sprintf("%d partitions without dead letters (%s)", over, errTooMany))
	}
	if unseen > 0 {
		w.policy.metrics.notHeld.Add(float64(unseen))
		words = append(words, fmt.Sprintf("%d runs of offsets released (%s)", unseen, notHeld))
	}
	v.Reason = "dead letters: " + strings.Join(words, ", ")
}
