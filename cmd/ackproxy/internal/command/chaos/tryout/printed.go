package tryout

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

// lineKind ranks the lines that name a record. Only the best kind that occurs is evidence, so that a log line about a
// record does not count beside the key itself.
type lineKind int

const (
	bareKey       lineKind = iota // on standard output
	logLine                       // on standard output
	bareKeyStderr                 // or any line of standard error that matches the user's pattern
	lineKinds
)

// keyLine is a printed line that names a record.
type keyLine struct {
	id    string
	at    time.Time
	text  string   // without colours, and shortened; empty for a bare key
	words []string // sorted; without those that have a digit, because times, ids and threads differ from line to line
	lead  []string // those of the words that come before the id
}

// printedKeys collects the lines of the consumer's output that name a record.
type printedKeys struct {
	ids     idSet
	pattern *regexp.Regexp // may be nil

	mu     sync.Mutex
	lines  [lineKinds][]keyLine
	logged map[string]bool // ids in the log lines of standard error, which are no evidence
	broken bool            // the standard output of a process has ended in the middle of a line
}

func newPrintedKeys(ids idSet, pattern *regexp.Regexp) *printedKeys {
	return &printedKeys{ids: ids, pattern: pattern, logged: map[string]bool{}}
}

// terminalCodes are colours and cursor movements. Loggers and build tools print them even into a pipe.
var terminalCodes = regexp.MustCompile(`\x1b(\[[0-9;?]*[A-Za-z]|\(B)`)

// add reports whether a line counts as evidence so far.
func (p *printedKeys) add(line []byte, stderr bool) bool {
	const mostLines = 10 * maxRecords // far more than there are deliveries
	complete := bytes.HasSuffix(line, []byte("\n")) || len(line) == maxLine
	line = bytes.TrimSpace(terminalCodes.ReplaceAll(line, nil))
	id, exact := p.ids.find(line)
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == "" {
		p.broken = p.broken || !stderr && !complete && len(line) > 0
		return false
	}
	if p.pattern != nil && !p.pattern.Match(line) {
		return false
	}
	if p.pattern == nil && stderr && !exact {
		p.logged[id] = true
		return false
	}
	kind := logLine
	if stderr {
		kind = bareKeyStderr
	} else if exact && p.pattern == nil {
		kind = bareKey
	}
	key := keyLine{id: id, at: time.Now()}
	if !exact {
		key.text = shorten(line)
		key.words = wordsOf(line)
		before, _, _ := bytes.Cut(line, []byte(id))
		key.lead = wordsOf(before)
	}
	if len(p.lines[kind]) < mostLines {
		p.lines[kind] = append(p.lines[kind], key)
	}
	return kind == p.bestKind()
}

func shorten(line []byte) string {
	const most = 200
	if len(line) <= most {
		return strings.ToValidUTF8(string(line), "\ufffd")
	}
	return strings.ToValidUTF8(string(line[:most]), "") + "…"
}

func wordsOf(line []byte) []string {
	const most = 1 << 10 // the message comes before a large payload
	words := word.FindAllString(string(line[:min(len(line), most)]), -1)
	words = slices.DeleteFunc(words, func(w string) bool { return strings.ContainsFunc(w, unicode.IsDigit) })
	slices.Sort(words)
	return slices.Compact(words)
}

// bestKind returns the last kind if there is no line. The caller holds p.mu.
func (p *printedKeys) bestKind() lineKind {
	kind := bareKey
	for kind < lineKinds-1 && len(p.lines[kind]) == 0 {
		kind++
	}
	return kind
}

// best returns the lines that are evidence. The caller must not change them.
func (p *printedKeys) best() ([]keyLine, lineKind) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kind := p.bestKind()
	return p.lines[kind], kind
}

func (p *printedKeys) any() bool {
	lines, _ := p.best()
	return len(lines) > 0
}

func (p *printedKeys) evidence() evidence {
	lines, kind := p.best()
	if len(lines) == 0 {
		return evidence{}
	}
	e := evidence{source: "standard output", sample: lines[0].text, counts: countLines(lines, func(keyLine) bool { return true })}
	if kind == bareKeyStderr {
		e.source = "standard error"
	}
	return e
}

// countLines counts some of the lines by id.
func countLines(lines []keyLine, keep func(keyLine) bool) map[string]int {
	counts := map[string]int{}
	for _, line := range lines {
		if keep(line) {
			counts[line.id]++
		}
	}
	return counts
}
