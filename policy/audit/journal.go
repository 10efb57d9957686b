package audit

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

const (
	backlogPrefix = "kafka-"
	// smallFiles is the part of the journal's room for everything but intents and backlogs.
	smallFiles = 64 << 10
)

// journalFiles is the open journal of an Auditor. Parts that are not in use are nil.
type journalFiles struct {
	dir      *journal.Dir
	intents  *journal.Intents
	head     *journal.Head
	previous journal.Run       // what head had at the start
	open     []*journal.Intent // what the previous run has left open

	required     bool  // what cannot be journalled is withheld
	broken       bool  // intents are wanted, but the journal could not be opened
	backlogBytes int64 // room for each Kafka sink
	report       func(error)

	failures   prometheus.Counter
	waiting    *prometheus.GaugeVec
	sendErrors *prometheus.CounterVec
}

// openJournal opens what the configuration needs. Unless intents are required, the log goes on without a journal that
// cannot be opened.
func openJournal(cfg Config, m *metrics) (*journalFiles, error) {
	j := &journalFiles{report: throttled(cfg.OnError), required: cfg.Journal.Intents == IntentsRequired}
	if err := j.register(cfg.Name, m); err != nil || len(cfg.Sinks) == 0 {
		return j, err
	}
	mode, room := cfg.Journal.Intents, cfg.Journal.MaxBytes
	topics := int64(len(slices.DeleteFunc(slices.Clone(cfg.Sinks), func(s Sink) bool { return s.Type != Kafka })))
	j.backlogBytes = (room - room/4 - smallFiles) / max(topics, 1)
	switch {
	case !slices.Contains([]string{"", IntentsBestEffort, IntentsRequired, IntentsOff}, mode):
		return nil, fmt.Errorf("audit journal: intents is %q (write best_effort, required or off)", mode)
	case cfg.StateDir == "" && j.required:
		return nil, errors.New("audit journal: intents are required, but there is no state.dir")
	case cfg.StateDir == "" || mode == IntentsOff && topics == 0:
		return j, nil
	}
	if err := j.openFiles(cfg); err != nil {
		err = errors.Join(err, j.close())
		if j.required {
			return nil, fmt.Errorf("audit journal: %w", err)
		}
		j.dir, j.intents, j.head, j.open, j.broken = nil, nil, nil, nil, mode != IntentsOff
		j.failed(fmt.Errorf("%w; the log goes on without a journal, so a crash loses its last lines", err))
	}
	return j, nil
}

func (j *journalFiles) openFiles(cfg Config) (err error) {
	if j.dir, err = journal.Open(filepath.Join(cfg.StateDir, "audit", strings.ReplaceAll(url.PathEscape(cfg.Name), ".", "%2E"))); err != nil {
		return err
	}
	entries, err := os.ReadDir(j.dir.Path)
	for _, e := range entries {
		topic, ok := strings.CutPrefix(e.Name(), backlogPrefix)
		if ok && !slices.ContainsFunc(cfg.Sinks, func(s Sink) bool { return s.Topic == topic }) {
			j.failed(fmt.Errorf("%s has lines for a sink that is no longer configured (add kafka:%s again, or move the directory away)", filepath.Join(j.dir.Path, e.Name()), topic))
		}
	}
	if err != nil || cfg.Journal.Intents == IntentsOff {
		return err
	}
	if j.intents, j.open, err = j.dir.Intents(cfg.Journal.MaxBytes / 4); err == nil && cfg.Digest.Every > 0 {
		j.head, j.previous, err = j.dir.Head()
	}
	return err
}

func (j *journalFiles) register(name string, m *metrics) (err error) {
	j.failures = register(m, prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "ackproxy_audit_intent_failures_total", Help: "Requests whose acknowledgements could not be journalled.",
	}, []string{"stream"}), &err).WithLabelValues(name)
	j.waiting = register(m, prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "ackproxy_audit_backlog_bytes", Help: "Bytes of audit lines that wait for a Kafka sink.",
	}, []string{"stream", "sink"}), &err)
	j.sendErrors = register(m, prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "ackproxy_audit_send_errors_total", Help: "Failed attempts to write to the topics of a Kafka sink.",
	}, []string{"stream", "sink"}), &err)
	return err
}

func (j *journalFiles) backlog(s Sink) (*journal.Backlog, error) {
	if j.dir != nil {
		b, err := journal.OpenBacklog(filepath.Join(j.dir.Path, backlogPrefix+s.Topic), j.backlogBytes)
		if err == nil {
			return b, nil
		}
		if j.required {
			return nil, err
		}
		j.failed(fmt.Errorf("%w; the lines for %s wait in memory", err, s))
	}
	return journal.OpenBacklog("", j.backlogBytes)
}

// failed reports an error, unless it is nil.
func (j *journalFiles) failed(err error) {
	if err != nil {
		j.report(fmt.Errorf("audit journal: %w", err))
	}
}

func (j *journalFiles) close() (err error) {
	if j.intents != nil {
		err = j.intents.Close()
	}
	if j.head != nil {
		err = errors.Join(err, j.head.Close())
	}
	if j.dir != nil {
		err = errors.Join(err, j.dir.Close())
	}
	return err
}

// throttled returns a function that passes on at most one error in reportEvery. report may be nil.
func throttled(report func(error)) func(error) {
	var last atomic.Pointer[time.Time]
	return func(err error) {
		if at := last.Load(); report != nil && (at == nil || time.Since(*at) >= reportEvery) && last.CompareAndSwap(at, new(time.Now())) {
			report(err)
		}
	}
}
