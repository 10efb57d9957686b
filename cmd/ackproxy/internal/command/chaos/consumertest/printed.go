package consumertest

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
	id        string
	at        time.Time // when it was read
	notBefore time.Time // see outputLine
	text      string    // without colours, and shortened; empty for a bare key
	// sorted; without those that have a digit, because times, ids and threads differ from line to line
	words []string
	lead  []string // the words that come before the id
}

// printedKeys collects the lines of the consumer's output that name a record.
type printedKeys struct {
	ids     idSet
	pattern *regexp.Regexp // may be nil

	mu               sync.Mutex
	lines            [lineKinds][]keyLine
	stderrLogIDs     map[string]bool // ids in the log lines of standard error, which are no evidence
	sawTerminalReset bool            // a tool has reset the terminal through standard output
	endedMidLine     bool            // the standard output of a process has ended in the middle of a line
}

func newPrintedKeys(ids idSet, pattern *regexp.Regexp) *printedKeys {
	return &printedKeys{ids: ids, pattern: pattern, stderrLogIDs: map[string]bool{}}
}

// terminalCodes are colours and cursor movements. Loggers and build tools print them even into a pipe.
var terminalCodes = regexp.MustCompile(`\x1b(\[[0-9;?]*[A-Za-z]|\(B)`)

// stripTerminalCodes returns a line without terminal codes and surrounding space.
func stripTerminalCodes(line []byte) []byte {
	return bytes.TrimSpace(terminalCodes.ReplaceAll(line, nil))
}

// maxKeyLines limits the lines that are kept. It is far more than there are deliveries.
const maxKeyLines = 10 * maxRecords

// newKeyLine describes a line that names a record. exact says that it has nothing else.
func newKeyLine(line []byte, id string, exact bool) keyLine {
	key := keyLine{id: id, at: time.Now()}
	if !exact {
		key.text = truncateLine(line)
		key.words = sortedWordsWithoutDigits(line)
		before, _, _ := bytes.Cut(line, []byte(id))
		key.lead = sortedWordsWithoutDigits(before)
	}
	return key
}

// addLine reports whether a line counts as evidence so far.
func (p *printedKeys) addLine(output outputLine, stderr bool) bool {
	raw := output.text
	line := stripTerminalCodes(raw)
	id, exact := p.ids.findFirstID(line)

	p.mu.Lock()
	defer p.mu.Unlock()

	if !stderr {
		p.detectGarbledOutput(raw, line, id)
	}
	if p.pattern != nil && !p.pattern.Match(line) {
		return false
	}
	if !stderr && !exact && p.addJoinedKeys(line) {
		return true
	}
	if id == "" {
		return false
	}
	if p.pattern == nil && stderr && !exact {
		p.stderrLogIDs[id] = true
		return false
	}

	kind := logLine
	if stderr {
		kind = bareKeyStderr
	} else if exact && p.pattern == nil {
		kind = bareKey
	}

	if len(p.lines[kind]) < maxKeyLines {
		key := newKeyLine(line, id, exact)
		key.notBefore = output.notBefore
		p.lines[kind] = append(p.lines[kind], key)
	}
	return kind == p.bestKind()
}

// detectGarbledOutput looks for signs of damage in a line of standard output. The caller holds p.mu.
func (p *printedKeys) detectGarbledOutput(raw, line []byte, id string) {
	complete := bytes.HasSuffix(raw, []byte("\n")) || len(raw) == maxLine
	if !complete && id == "" && len(line) > 0 {
		p.endedMidLine = true
	}
	// A logger puts its colours around text, and does not begin a line with their end.
	reset := []byte("\x1b[0m")
	if bytes.HasPrefix(raw, reset) && bytes.Count(raw, reset) == bytes.Count(raw, reset[:1]) {
		p.sawTerminalReset = true
	}
}

// addJoinedKeys adds the keys of a line that consists of several, and reports whether it does. A garbled line can
// repeat an old key, so only new ones count. The caller holds p.mu.
func (p *printedKeys) addJoinedKeys(line []byte) bool {
	ids := p.ids.splitJoinedIDs(line)
	for _, id := range ids {
		if !slices.ContainsFunc(p.lines[bareKey], func(old keyLine) bool { return old.id == id }) {
			p.lines[bareKey] = append(p.lines[bareKey], newKeyLine(nil, id, true))
		}
	}
	return len(ids) > 0
}

func truncateLine(line []byte) string {
	const maxBytes = 200
	if len(line) <= maxBytes {
		return strings.ToValidUTF8(string(line), "\ufffd")
	}
	return strings.ToValidUTF8(string(line[:maxBytes]), "") + "…"
}

func sortedWordsWithoutDigits(line []byte) []string {
	const maxBytes = 1 << 10 // the message comes before a large payload
	words := wordPattern.FindAllString(string(line[:min(len(line), maxBytes)]), -1)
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

// evidenceLines returns the lines that are evidence. The caller must not change them.
func (p *printedKeys) evidenceLines() ([]keyLine, lineKind) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kind := p.bestKind()
	return p.lines[kind], kind
}

func (p *printedKeys) hasEvidence() bool {
	lines, _ := p.evidenceLines()
	return len(lines) > 0
}

func (p *printedKeys) toEvidence() evidence {
	lines, kind := p.evidenceLines()
	if len(lines) == 0 {
		return evidence{}
	}

	e := evidence{
		source: "standard output",
		lines:  lines,
		counts: countLinesByID(lines, func(keyLine) bool { return true }),
	}
	if kind == bareKeyStderr {
		e.source = "standard error"
	}
	return e
}

// countLinesByID counts some of the lines by id.
func countLinesByID(lines []keyLine, keep func(keyLine) bool) map[string]int {
	counts := map[string]int{}
	for _, line := range lines {
		if keep(line) {
			counts[line.id]++
		}
	}
	return counts
}
