package consumertest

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
	unusableReason   string // they say nothing about work
	undercountReason string // a missing key proves no loss
	overcountReason  string // a key does not prove that the work was done in time

	// The next two leave out lines that may report something else than work. nil means counts.
	usualMessageCounts map[string]int // lines with the message that is usual without faults
	knownWordsCounts   map[string]int // lines that also have no other words than those seen without faults
	unusualLine        string         // one of the lines that they leave out
}

var (
	generatedKey = regexp.MustCompile(`record-[0-9]{6}`)
	wordPattern  = regexp.MustCompile(`[\pL\pN_-]+`)
)

// idSet finds the ids of records in text.
type idSet struct {
	records map[string]int // number of records with each id
	pattern *regexp.Regexp // finds candidates inside a line; nil if ids could occur there by chance, as "7" does
}

func newIDSet(records []Record, generated bool) idSet {
	s := idSet{records: map[string]int{}, pattern: wordPattern}
	for _, r := range records {
		if r.ID == "" || r.Poison {
			continue
		}
		s.records[r.ID]++
		if wordPattern.FindString(r.ID) != r.ID || !strings.ContainsFunc(r.ID, unicode.IsLetter) ||
			!strings.ContainsFunc(r.ID, unicode.IsDigit) {
			s.pattern = nil
		}
	}

	if generated {
		s.pattern = generatedKey
	}
	return s
}

// findFirstID returns the first id in text, or "". exact says that the text has nothing else.
func (s idSet) findFirstID(text []byte) (id string, exact bool) {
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

// splitJoinedIDs returns the ids of a line that has several and nothing else, or nil. Threads that print a key and its
// line end separately make such lines.
func (s idSet) splitJoinedIDs(line []byte) (ids []string) {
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

// collectEvidence returns the evidence so far.
func (t *trial) collectEvidence(ctx context.Context) (e evidence, err error) {
	e.counts = map[string]int{}
	count := func(texts ...[]byte) (id string, exact bool) {
		if t.EvidencePattern != nil && !slices.ContainsFunc(texts, t.EvidencePattern.Match) {
			return "", false
		}
		for _, text := range texts {
			id, exact = t.ids.findFirstID(text)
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
			line = stripTerminalCodes(line)
			if id, exact := count(line); id != "" && len(e.lines) < maxKeyLines {
				e.lines = append(e.lines, newKeyLine(line, id, exact))
			}
		})
	case t.EvidenceTopic != "":
		e.source, err = "the topic "+t.EvidenceTopic,
			t.cluster.readOutputTopic(ctx, t.EvidenceTopic, func(r *kgo.Record) { count(r.Key, r.Value) })
	default:
		return t.printed.toEvidence(), nil
	}

	if err != nil {
		err = fmt.Errorf("%s: %w", e.source, err)
	}
	return e, err
}

// runShell runs a command of the user to its end. It gets the brokers' own address, so no fault affects it.
func (t *trial) runShell(ctx context.Context, command string, stdout func([]byte)) error {
	stderr, brokers := &outputTail{}, strings.Join(t.cluster.brokers, ",")
	p, err := startProcess(shellArgs(t.expandPlaceholders(command, brokers, 0, ShellQuote)), commandEnv(brokers),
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

// readOutputTopic visits the committed records that a topic has got since the start of the test.
func (t *testCluster) readOutputTopic(ctx context.Context, topic string, visit func(*kgo.Record)) error {
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()

	ends, err := t.endOffsets(ctx, topic)
	from := map[int32]kgo.Offset{}
	for p, end := range ends {
		if start := t.outputStart[p].Offset; start < end.Offset {
			from[p] = kgo.NewOffset().At(start)
		}
	}

	if err != nil || len(from) == 0 {
		return err
	}

	cl, err := t.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: maps.Clone(from)}),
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

func (t *testCluster) endOffsets(ctx context.Context, topic string) (map[int32]kadm.ListedOffset, error) {
	listed, err := t.admin.ListEndOffsets(ctx, topic)
	return listed[topic], errors.Join(err, listed.Error())
}

// outputTail keeps the end of a program's output.
type outputTail struct{ text []byte }

func (t *outputTail) add(p []byte) {
	const maxBytes = 8 << 10
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-maxBytes):]
}

// String returns the kept text.
func (t *outputTail) String() string { return strings.ToValidUTF8(string(t.text), "\ufffd") }
