package audit

import (
	"errors"
	"sync"
)

// start writes the start event, and then what a crash has kept the previous run from writing.
func (w *writer) start(c *control) {
	w.setUrgent(true)
	defer w.setUrgent(false)
	w.controlLine(c)
	for run := w.journal.previous; !run.Stopped && len(run.Hashes) > 0; {
		w.digestLine(newControl("digest", w.now(), nil), &run)
	}
	for _, in := range w.journal.open {
		w.replay(in, true)
		w.digestIfFull()
	}
	w.flush()
}

func (w *writer) setUrgent(urgent bool) {
	for _, o := range w.outs {
		if o.kafka != nil {
			o.kafka.Urgent = urgent
		}
	}
}

// stop writes the stop event, tries failing sinks one last time, and closes all sinks and the journal.
func (w *writer) stop() {
	w.setUrgent(true)
	w.recover(true)
	w.reportShed(true)
	if w.active() && w.ctx.Err() == nil {
		c := newControl("stop", w.now(), []Field{{"events", w.written.Load()}, {"dropped", w.metrics.droppedN.Load()}})
		if w.digests.every > 0 {
			w.digest(c)
		} else {
			w.controlLine(c)
		}
		w.flush()
		w.recover(true)
		w.flush()
	}
	w.recent.close()
	errs := make([]error, len(w.outs))
	var closing sync.WaitGroup // a sink that hangs must not keep another from flushing
	for i, o := range w.outs {
		closing.Go(func() { errs[i] = o.end(w.ctx) })
	}
	closing.Wait()
	w.countHeld()
	w.resolve(len(w.unresolved))
	w.err = errors.Join(append(errs, w.journal.close())...)
	w.metrics.release()
}

// giveUp makes run end without writing more. It closes the sinks, which ends a hanging write if the system allows it.
func (w *writer) giveUp() {
	w.abort()
	abandon(w.outs)
}
