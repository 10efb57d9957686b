package audit

import (
	"errors"
	"fmt"
	"math"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// journalStorage is the journal's directory, with what the previous run has left there. It does not change after New.
type journalStorage struct {
	dir       *journal.Dir  // nil: nothing is kept on disk
	head      *journal.Head // may be nil
	previous  journal.Run   // the run that head contained at startup
	leftovers *journal.Leftovers
	// the records of the previous run were missing or damaged
	mayLackRecords bool

	offeredHead *journal.Head // nil if head is
	offered     journal.Run   // the run that offeredHead contained at startup

	writesIntents      bool
	intentsRequired    bool // what cannot be journalled is withheld
	journalUnavailable bool // intents are wanted, but the journal could not be opened
	report             func(error)
}

// openStorage opens what the configuration needs. Unless intents are required, the log goes on without a journal that
// cannot be opened.
func openStorage(cfg Config, r *errorReporter) (*journalStorage, error) {
	mode := cfg.Journal.Intents
	s := &journalStorage{
		intentsRequired: mode == IntentsRequired,
		leftovers:       new(journal.Leftovers),
		report:          withJournalErrorPrefix(r.reportThrottled),
	}

	switch {
	case len(cfg.Sinks) == 0:
		return s, nil
	case !slices.Contains([]string{"", IntentsBestEffort, IntentsRequired, IntentsOff}, mode):
		return nil, fmt.Errorf("audit journal: intents is %q (write best_effort, required or off)", mode)
	case cfg.StateDir == "" && s.intentsRequired:
		return nil, errors.New("audit journal: intents are required, but there is no state.dir")
	case cfg.StateDir == "":
		return s, nil
	}

	name := strings.ReplaceAll(url.PathEscape(cfg.Name), ".", "%2E")
	dir := journal.NewDir(filepath.Join(cfg.StateDir, "audit", name), withJournalErrorPrefix(func(err error) {
		r.reportThrottled(handledError{err})
	}))
	dir.Owner = newJournalOwner(cfg)

	err := s.openDirAndReadLeftovers(dir, cfg)
	if err == nil {
		s.dir = dir
		s.writesIntents = mode != IntentsOff
		return s, nil
	}

	err = errors.Join(err, dir.Close())
	if s.intentsRequired {
		return nil, fmt.Errorf("audit journal: %w", err)
	}

	s.report(fmt.Errorf("%w; the audit log continues without a journal, so a crash loses its last events", err))
	return &journalStorage{
		journalUnavailable: mode != IntentsOff,
		leftovers:          new(journal.Leftovers),
		report:             s.report,
	}, nil
}

// newJournalOwner describes the sinks, so that the next start with them finds their journal.
func newJournalOwner(cfg Config) (owner journal.Owner) {
	owner.StateDir, _ = filepath.Abs(cfg.StateDir) // without a working directory, nothing relative can be opened either
	for _, s := range cfg.Sinks {
		switch {
		case s.Type == File:
			s.Path, _ = filepath.Abs(s.Path)
		case s.Type == Stdout:
			owner.Hint += sink.StdoutPath()
		case s.Type == Kafka && s.Cluster != nil:
			owner.Hint += strings.Join(s.Cluster.Bootstrap, ",")
		}
		owner.Sinks = append(owner.Sinks, s.String())
	}

	slices.Sort(owner.Sinks)
	return owner
}

func withJournalErrorPrefix(report func(error)) func(error) {
	return func(err error) { report(fmt.Errorf("audit journal: %w", err)) }
}

func (s *journalStorage) openDirAndReadLeftovers(dir *journal.Dir, cfg Config) (err error) {
	off := cfg.Journal.Intents == IntentsOff
	if off && !slices.ContainsFunc(cfg.Sinks, func(s Sink) bool { return s.Type == Kafka }) {
		dir.OpenUnfinished() // otherwise it is created when a sink falls behind
	} else {
		err = dir.Open()
	}

	if _, newer := errors.AsType[*journal.VersionError](err); newer || (err != nil && s.intentsRequired) {
		return err
	} else if err != nil { // a full disk may have room later
		s.report(fmt.Errorf(
			"%w; the audit log continues without a journal until that is repaired, so a crash loses its last events",
			err))
	}

	s.leftovers, err = dir.ReadLeftovers()
	if err == nil && !off && cfg.Digest.Every > 0 {
		var offeredErr error
		s.head, s.previous, err = dir.OpenHead()
		s.offeredHead, s.offered, offeredErr = dir.OpenOffered()
		err = errors.Join(err, offeredErr)
	}
	return err
}

// openJournal returns the journal, with the records that the previous run has left.
func (s *journalStorage) openJournal(
	cfg Config,
	stream string,
	outputs []*sinkOutput,
	now time.Time,
) (*journal.Journal, error) {
	recovered, hasDamage := collectRecoveredRecords(s.leftovers, outputs, now)
	s.mayLackRecords = hasDamage || (s.leftovers.IsFileMissing && !s.previous.Stopped) // 0.4.0 removes the file at a stop
	j, err := journal.New(journal.Config{
		Dir:         s.dir,
		Stream:      stream,
		Intents:     s.writesIntents,
		FileBytes:   cfg.Journal.MaxBytes / 4,
		MemoryBytes: cfg.QueueBytes,
		Recovered:   recovered,
	})

	s.leftovers = nil
	if err != nil && s.intentsRequired {
		return j, fmt.Errorf("audit journal: %w", err)
	}
	if err != nil && s.dir.IsOpen() { // otherwise openDirAndReadLeftovers has reported it
		s.report(fmt.Errorf("%w; until that is repaired, a crash loses the last audit events", err))
	}
	return j, nil
}

// collectRecoveredRecords returns the records whose lines the previous run has not brought to every sink.
func collectRecoveredRecords(
	l *journal.Leftovers,
	outputs []*sinkOutput,
	now time.Time,
) (records [][]byte, hasDamage bool) {
	written := uint64(math.MaxUint64) // the sinks may have more than the journal has recorded
	for _, o := range outputs {
		written = min(written, o.lastSeqByStream[l.Stream])
	}

	for _, lines := range l.Intents {
		records = append(records, record.AppendLegacyLines(nil, lines))
	}

	var damaged uint64
	for _, left := range l.Records {
		switch {
		case left.LastSeq != 0 && left.LastSeq <= written:
		case left.Record == nil:
			damaged++
		default:
			records = append(records, record.AppendOrigin(left.Record, l.Stream))
		}
	}

	hasDamage = damaged > 0 || l.IsFileDamaged
	if hasDamage {
		gap := tally.UnreadableRecords(max(damaged, 1), now)
		records = append(records, record.AppendGap(nil, &gap, now))
	}

	if l.Unsaved.Events > 0 {
		gap := tally.Gap{Reason: tally.JournalFull, Tally: tally.Tally{
			From:       l.Unsaved.From,
			To:         l.Unsaved.To,
			MoreGroups: true,
		}}
		gap.Counts[tally.Ack] = l.Unsaved.Events
		records = append(records, record.AppendOrigin(record.AppendGap(nil, &gap, now), l.Stream))
	}
	return records, hasDamage
}
