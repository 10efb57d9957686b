package ledger

import (
	"cmp"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// letter is the state of a record's dead letter. Of several lines, the one with the highest value counts.
type letter uint8

const (
	NoLetter      letter = iota
	letterMissing        // the record was rejected or given up, and no line has named a letter yet
	letterSpooled
	letterLost // from the spool
	letterProduced
	letterWithoutPayload // produced, with headers only
)

func (l letter) kept() bool { return l == letterSpooled || l >= letterProduced }

func letterOf(l *event.DeadLetters) letter {
	switch {
	case l == nil:
		return NoLetter
	case l.State == event.LetterSpooled:
		return letterSpooled
	case l.State == event.LetterLost:
		return letterLost
	case l.LacksPayload():
		return letterWithoutPayload
	}
	return letterProduced
}

// addLetters notes the dead letters that a line names.
func (a *Ledger) addLetters(e *story.Event) {
	if len(e.DeadLetters) == 0 {
		return
	}
	p := a.partitionOf(e)
	if p == nil {
		return
	}
	for i := range e.DeadLetters {
		for _, r := range e.DeadLetters[i].Ranges {
			if validRange(r.First, r.Last) {
				p.Topic.noteSpool(e, letterOf(&e.DeadLetters[i]))
				p.noteBareLetter(e, &e.DeadLetters[i], int64(r.First))
				a.noteLetters(p, letterOf(&e.DeadLetters[i]), int64(r.First), int64(r.Last), e.At().UnixMicro())
			}
		}
	}
}

func (a *Ledger) noteLetters(p *Partition, now letter, first, last, at int64) {
	for r := range p.Letters.Within(first, last) {
		if r.Value >= now {
			continue
		}
		a.Used.Marks += p.Letters.Set(r.First, r.Last, now)
		if now != letterMissing && at <= a.until {
			a.recordFor(p, timeline.Key{Measure: timeline.DeadLetters, Detail: letterStates[now], Of: timeline.Group}, at, r.Size())
		}
		switch {
		case at < a.Since || at > a.until:
		case now.kept() && !r.Value.kept():
			a.periodOf(&p.Topic.Periods, at).Letters += r.Size()
			if now == letterSpooled {
				a.totalAt(p.Topic, at).Spooled += r.Size()
			}
		case !now.kept() && r.Value.kept():
			a.periodOf(&p.Topic.Periods, at).Letters -= r.Size()
		}
	}
}

// spool has the times at which a proxy has last spooled and produced a dead letter of a topic.
type spool struct{ spooledAt, producedAt int64 }

func (t *Topic) noteSpool(e *story.Event, state letter) {
	proxy := coverage.ProxyOf(e.Origin())
	s := t.spools[proxy]
	switch at := e.At().UnixMicro(); {
	case state == letterSpooled:
		s.spooledAt = max(s.spooledAt, at)
	case state >= letterProduced:
		s.producedAt = max(s.producedAt, at)
	default:
		return
	}
	t.spools[strings.Clone(proxy)] = s
}

// StuckSince returns the proxies that have spooled dead letters since one time, and have produced none since another. Old
// releases have no line for a letter that leaves the spool, so a later letter has to show that the topic works.
func (t *Topic) StuckSince(spooled, since int64) (stuck map[string]bool, othersWork bool) {
	stuck = map[string]bool{}
	for proxy, s := range t.spools {
		works := s.producedAt > since+t.TotalWidth+sentWithin
		othersWork = othersWork || works
		if !works && s.spooledAt >= spooled {
			stuck[proxy] = true
		}
	}
	return stuck, othersWork
}

// letterFailure sums up the latest run of Rejects that were not forwarded, because their dead letters could not be written.
type letterFailure struct {
	First, Last, Requests int64
	Why                   string
}

func (a *Ledger) noteLetterFailure(e *story.Event, t *Topic) {
	for i := range e.Policy {
		what, why, _ := strings.Cut(e.Policy[i].Reason, ": ")
		at := e.At().UnixMicro()
		if what != "no dead letter" && what != "released, not rejected" || at < a.Since || len(e.Ack.Delivery) == 0 {
			continue
		}
		f := &t.LetterFailure
		if at > f.Last+HistoricAfter {
			*f = letterFailure{}
		}
		*f = letterFailure{Earliest(f.First, at), max(f.Last, at), f.Requests + 1, strings.Clone(why)}
	}
}

var letterStates = [...]string{letterSpooled: "spooled", letterLost: "lost", letterProduced: "written", letterWithoutPayload: "without payload"}

// bareLetter is the latest dead letter of a topic that lacks its payload.
type bareLetter struct {
	example
	Since  int64 // the time of the first
	Reason string
}

func (p *Partition) noteBareLetter(e *story.Event, l *event.DeadLetters, offset int64) {
	if letterOf(l) != letterWithoutPayload {
		return
	}
	bare, at := &p.Topic.BareLetter, e.At().UnixMicro()
	bare.Since = Earliest(bare.Since, at)
	if at > bare.At {
		bare.example = example{p, offset, at}
		bare.Reason = strings.Clone(cmp.Or(l.PayloadReason, l.Payload))
	}
}
