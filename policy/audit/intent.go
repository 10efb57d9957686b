package audit

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

var _ policy.IntentObserver = (*Auditor)(nil)

// intents has the intents of requests that wait for their answer. An intent consists of the lines that its request
// would have if no answer came, so the journal needs no format of its own for them.
type intents struct {
	drafters sync.Pool // of *writer

	mu   sync.Mutex
	open map[*policy.Outcome]*draft
}

// init takes a formatter that was not used yet.
func (s *intents) init(f formatter) {
	s.open = map[*policy.Outcome]*draft{}
	s.drafters.New = func() any { return &writer{formatter: f, draft: true, metrics: &metrics{}} }
}

// take removes and returns the draft of an outcome, or nil.
func (s *intents) take(o *policy.Outcome) *draft {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.open[o]
	delete(s.open, o)
	return d
}

// Intend writes the acknowledgements of a request to the journal. Observe must get the outcome later. Intend returns an
// error only if intents are required.
func (a *Auditor) Intend(o *policy.Outcome) error {
	j := a.journal
	if j.intents == nil {
		if j.broken {
			j.failures.Inc()
		}
		return nil
	}
	err := a.addIntent(o)
	if err == nil {
		return nil
	}
	j.failures.Inc()
	err = fmt.Errorf("an acknowledgement cannot be journalled: %w", err)
	if j.failed(err); j.required {
		return err
	}
	return nil
}

func (a *Auditor) addIntent(o *policy.Outcome) error {
	w := a.intents.drafters.Get().(*writer)
	defer a.intents.drafters.Put(w)
	d := drafts.Get().(*draft)
	lines := w.fill(d, o)
	if len(lines) == 0 {
		d.release()
		return nil
	}
	conn := ""
	if c := o.Request.Conn; c != nil {
		conn = c.ID
	}
	in, err := a.journal.intents.Add(lines, conn, seen(o))
	if err != nil {
		d.release()
		return err
	}
	a.intents.mu.Lock()
	defer a.intents.mu.Unlock()
	d.intent, a.intents.open[o] = in, d
	return nil
}

// replay writes the lines of an intent with new ids and numbers. recovered says that an earlier run has left it.
func (w *writer) replay(in *journal.Intent, recovered bool) {
	lines, err := w.journal.intents.Read(in)
	w.journal.failed(err)
	for line := range bytes.Lines(lines) {
		e, err := ParseLine(line)
		body := bytes.Index(line, []byte(`,"time":{`))
		if err != nil || body < 0 || !slices.Contains(eventNames[:], e.Type) {
			w.journal.failed(fmt.Errorf("an intent is no audit line: %.200q", line))
			continue
		}
		typ, events := eventType(slices.Index(eventNames[:], e.Type)), uint64(0)
		if e.Stream.Part <= 1 {
			w.ids.next(w.now())
			events = 1
		}
		w.buf = w.open(w.buf, typ, e.Stream.Part, e.Stream.Parts)
		if line = bytes.TrimSuffix(line[body:], []byte("}\n")); recovered {
			line = bytes.Replace(line, []byte(`"reason":"reply_not_seen"`), []byte(`"reason":"proxy_killed"`), 1)
			line = appendText(append(line, `,"recovered_from":`...), e.Stream.ID)
		}
		w.buf = append(append(w.buf, line...), "}\n"...)
		w.lineOf(typ, events, e.Time.Request, []byte(e.Target.Group))
	}
	w.unresolved = append(w.unresolved, in)
}

// resolve removes the intents whose lines a sink has, or a gap counts. While their lines are only in memory, they stay.
// earlier is the number of intents from before the latest lines.
func (w *writer) resolve(earlier int) {
	if w.journal.intents == nil || w.ctx.Err() != nil {
		return
	}
	keep := earlier
	for _, o := range w.outs {
		w.journalGap(o)
		if o.lost.events() == 0 {
			keep = len(w.unresolved)
		}
	}
	if slices.ContainsFunc(w.outs, func(o *output) bool { return len(o.held) == 0 }) {
		keep = 0
	}
	w.journal.failed(w.journal.intents.Resolve(w.unresolved[keep:]...))
	w.unresolved = w.unresolved[:keep]
}

// journalGap keeps a sink's gap line as an intent until it can be written, so that a crash does not hide the loss.
func (w *writer) journalGap(o *output) {
	older := o.gap
	if o.gap = nil; o.lost.events() > 0 {
		var err error
		if o.gap, err = w.journal.intents.Add(w.gap(nil, &o.lost, o.name, w.now()), o.name, true); err != nil {
			o.gap = older
			return
		}
	}
	if older != nil {
		w.journal.failed(w.journal.intents.Resolve(older))
	}
}
