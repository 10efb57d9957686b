package tryout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// evidence says how often the consumer has worked on each record.
type evidence struct {
	source string         // empty: there is none
	counts map[string]int // by id
	lines  []keyLine      // the lines that were counted; none for a topic
	hint   string         // follows the report of a loss; may be empty

	// The rest says why the counts are not to be trusted. Each text has the cause and the remedy, and may be empty.
	unusable  string // they say nothing about work
	mayLack   string // a missing key proves no loss
	mayExceed string // a key does not prove that the work was done in time

	// The next two leave out lines that may report something else than work. nil means counts.
	worded    map[string]int // lines with the message that is usual without faults
	familiar  map[string]int // lines that also have no other words than those seen without faults
	otherLine string         // one of the lines that they leave out
}

var (
	generatedKey = regexp.MustCompile(`record-[0-9]{6}`)
	word         = regexp.MustCompile(`[\pL\pN_-]+`)
)

// idSet finds the ids of records in text.
type idSet struct {
	records map[string]int // number of records with each id
	pattern *regexp.Regexp // finds candidates inside a line; nil if ids could occur there by chance, as "7" does
}

func newIDSet(records []Record, generated bool) idSet {
	s := idSet{map[string]int{}, word}
	for _, r := range records {
		if r.ID == "" || r.Poison {
			continue
		}
		s.records[r.ID]++
		if word.FindString(r.ID) != r.ID || !strings.ContainsFunc(r.ID, unicode.IsLetter) || !strings.ContainsFunc(r.ID, unicode.IsDigit) {
			s.pattern = nil
		}
	}
	if generated {
		s.pattern = generatedKey
	}
	return s
}

// find returns the first id in text, or "". exact says that the text has nothing else.
func (s idSet) find(text []byte) (id string, exact bool) {
	text = bytes.TrimSpace(text)
	if s.records[string(text)] > 0 {
		return string(text), true
	}
	if s.pattern != nil {
		for _, candidate := range s.pattern.FindAll(text, -1) {
			if s.records[string(candidate)] > 0 {
				return string(candidate), false
			}
		}
	}
	return "", false
}

// split returns the ids of a line that has several and nothing else, or nil. Threads that print a key and its line end
// separately make such lines.
func (s idSet) split(line []byte) (ids []string) {
	const longest = 256
	if s.pattern == nil || len(line) > longest {
		return nil
	}
	for len(line) > 0 {
		end := len(line)
		for end > 0 && s.records[string(line[:end])] == 0 {
			end--
		}
		if end == 0 {
			return nil
		}
		ids = append(ids, string(line[:end]))
		line = line[end:]
	}
	return ids
}

// evidenceTimeout limits a command, and the reading of a topic. It is longer than the default timeout of a transaction.
const evidenceTimeout = 90 * time.Second

// collect returns the evidence so far.
func (t *trial) collect(ctx context.Context) (e evidence, err error) {
	e.counts = map[string]int{}
	count := func(texts ...[]byte) (id string, exact bool) {
		if t.EvidencePattern != nil && !slices.ContainsFunc(texts, t.EvidencePattern.Match) {
			return "", false
		}
		for _, text := range texts {
			id, exact = t.ids.find(text)
			if id != "" {
				e.counts[id]++
				break
			}
		}
		return id, exact
	}
	switch {
	case t.EvidenceCommand != "":
		e.source = "the evidence command"
		err = t.runShell(ctx, t.EvidenceCommand, func(line []byte) {
			line = plainText(line)
			if id, exact := count(line); id != "" && len(e.lines) < mostLines {
				e.lines = append(e.lines, newKeyLine(line, id, exact))
			}
		})
	case t.EvidenceTopic != "":
		e.source, err = "the topic "+t.EvidenceTopic, t.stage.readOutput(ctx, t.EvidenceTopic, func(r *kgo.Record) { count(r.Key, r.Value) })
	default:
		return t.printed.evidence(), nil
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", e.source, err)
	}
	return e, err
}

// runShell runs a command of the user to its end. It gets the brokers' own address, so no fault affects it.
func (t *trial) runShell(ctx context.Context, command string, stdout func([]byte)) error {
	stderr, brokers := &tail{}, strings.Join(t.stage.brokers, ",")
	p, err := startProcess(shell(t.expand(command, brokers, 0, ShellQuote)), environment(brokers),
		func(line outputLine) { stdout(line.text) }, func(line outputLine) { stderr.add(line.text) })
	if err != nil {
		return err
	}
	select {
	case <-p.exited:
	case <-ctx.Done():
	case <-time.After(evidenceTimeout):
		err = fmt.Errorf("it did not end within %s", evidenceTimeout)
	}
	p.close()
	if err == nil && !p.cmd.ProcessState.Success() {
		err = fmt.Errorf("%s: %s", p.cmd.ProcessState, strings.TrimSpace(stderr.String()))
	}
	return err
}

var plainWord = regexp.MustCompile(`^([\w@%+=:,./-]|\{\w+\})+$`)

// ShellQuote returns text as one word of a POSIX shell.
func ShellQuote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// readOutput visits the committed records that a topic has got since the start of the test.
func (s *stage) readOutput(ctx context.Context, topic string, visit func(*kgo.Record)) error {
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	ends, err := s.endOffsets(ctx, topic)
	from := map[int32]kgo.Offset{}
	for p, end := range ends {
		if start := s.outputStart[p].Offset; start < end.Offset {
			from[p] = kgo.NewOffset().At(start)
		}
	}
	if err != nil || len(from) == 0 {
		return err
	}
	cl, err := s.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: maps.Clone(from)}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(pollInterval))
	if err != nil {
		return err
	}
	defer cl.Close()
	for len(from) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("cannot read it to its end, which an open transaction can prevent: %w", err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				visit(r)
			}
			if r.Offset+1 >= ends[r.Partition].Offset {
				delete(from, r.Partition)
			}
		})
	}
	return nil
}

func (s *stage) endOffsets(ctx context.Context, topic string) (map[int32]kadm.ListedOffset, error) {
	listed, err := s.admin.ListEndOffsets(ctx, topic)
	return listed[topic], errors.Join(err, listed.Error())
}

// tail keeps the end of a program's output.
type tail struct{ text []byte }

func (t *tail) add(p []byte) {
	const most = 8 << 10
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-most):]
}

// String returns the kept text.
func (t *tail) String() string { return strings.ToValidUTF8(string(t.text), "\ufffd") }
