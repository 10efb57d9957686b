package audit

import (
	"context"
	"errors"
	"slices"

	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
)

// The types of Sink.
const (
	Stdout = "stdout"
	File   = "file"
	Kafka  = "kafka"
	None   = "none"
	Writer = "writer"
)

// SinkError is the failure of one sink.
type SinkError struct {
	Sink string // as Sink.String returns it
	Err  error
}

// Error implements error.
func (e *SinkError) Error() string { return "audit sink " + e.Sink + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *SinkError) Unwrap() error { return e.Err }

// open opens the journal and the sinks. After an error, nothing is left open.
func (a *Auditor) open(cfg Config, s seams) (outs []*output, err error) {
	cfg.Sinks = slices.DeleteFunc(slices.Clone(cfg.Sinks), func(s Sink) bool { return s.Type == None })
	if a.journal, err = openJournal(cfg, a.metrics); err != nil {
		return nil, err
	}
	for _, each := range cfg.Sinks {
		var out *output
		if each.Type == Kafka {
			out, err = a.openKafka(each, cfg)
		} else if out, err = openSink(each); err == nil && len(cfg.Sinks) > 1 && s.sinkTimeout > 0 {
			// A single sink may block: the queue is then the better buffer, because connections share it fairly.
			out.to = sink.WithTimeout(out.to, s.sinkTimeout)
		}
		if err != nil {
			abandon(outs)
			return nil, errors.Join(&SinkError{each.String(), err}, a.journal.close())
		}
		out.onError = cfg.OnError
		outs = append(outs, out)
	}
	return outs, nil
}

// openSink opens a sink that needs no journal. The caller must close it.
func openSink(s Sink) (out *output, err error) {
	out = &output{name: s.String(), typ: s.Type}
	switch s.Type {
	case Writer:
		out.to = sink.Writer(s.W)
	case Stdout:
		out.to, err = sink.Stdout(s.W)
	case File:
		if out.to, err = sink.File(s.Path, (*sink.Rotation)(s.Rotate)); err == nil {
			out.found = out.mend()
		}
	}
	return out, err
}

// abandon closes sinks without waiting for their lines.
func abandon(outs []*output) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, o := range outs {
		o.to.Close(ended)
	}
}
