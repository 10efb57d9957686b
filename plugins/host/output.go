package host

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/rs/zerolog"
)

// Limits for the output of a plugin.
const (
	maxLine    = 4 << 10 // bytes; the rest of a longer line is dropped
	burstLines = 100     // lines that can be logged at once
	lineEvery  = 20 * time.Millisecond
	gulp       = 64 << 10 // bytes to read without logging anything before the reader pauses
	pause      = 5 * time.Millisecond
)

// output logs the output of a plugin, line by line. If a plugin prints too much, its lines are only counted, and the
// plugin has to wait because its pipe is full.
type output struct {
	log    zerolog.Logger
	now    func() time.Time
	sleep  func(time.Duration)
	mu     sync.Mutex
	line   []byte
	cut    bool // the current line was longer than maxLine
	budget int
	filled time.Time // when budget was last increased
	missed int       // number of lines that were not logged
	read   int
	last   string // last line with text, which often explains why the process ended
}

func newOutput(log zerolog.Logger) *output {
	return &output{log: log, now: time.Now, sleep: time.Sleep, budget: burstLines, filled: time.Now()}
}

// Write never fails, because output must not end anything.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := len(p)
	for len(p) > 0 {
		end := bytes.IndexByte(p, '\n')
		piece := p
		if end >= 0 {
			piece = p[:end]
		}
		room := maxLine - len(o.line)
		o.cut = o.cut || len(piece) > room
		o.line = append(o.line, piece[:min(len(piece), room)]...)
		if end < 0 {
			break
		}
		o.emit()
		p = p[end+1:]
	}
	o.read += n
	if o.read >= gulp {
		o.read = 0
		if o.missed > 0 || o.cut {
			o.sleep(pause)
		}
	}
	return n, nil
}

// flush logs an unfinished line, and the number of lines that were not logged.
func (o *output) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.line) > 0 {
		o.emit()
	}
	o.confess()
}

// lastLine returns the last line with text.
func (o *output) lastLine() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last
}

func (o *output) emit() {
	level, text := readLine(o.line)
	if o.cut {
		text += " …"
	}
	o.line = o.line[:0]
	o.cut = false
	if strings.TrimSpace(text) == "" {
		return
	}
	o.last = text
	now := o.now()
	if add := int(now.Sub(o.filled) / lineEvery); add > 0 {
		o.budget = min(burstLines, o.budget+add)
		o.filled = now
	}
	if o.budget == 0 {
		o.missed++
		return
	}
	o.budget--
	o.confess()
	o.log.WithLevel(level).Msg(text)
}

func (o *output) confess() {
	if o.missed > 0 {
		o.log.Warn().Int("lines", o.missed).Msg("some output of the plugin was not logged")
		o.missed = 0
	}
}

var levels = map[string]zerolog.Level{
	"trace": zerolog.TraceLevel, "debug": zerolog.DebugLevel, "warn": zerolog.WarnLevel, "error": zerolog.ErrorLevel,
}

// readLine parses a line of hclog's JSON format. Other lines are plain text.
func readLine(line []byte) (zerolog.Level, string) {
	var entry map[string]any
	if json.Unmarshal(line, &entry) != nil {
		return zerolog.InfoLevel, printable(string(line))
	}
	message, ok := entry["@message"].(string)
	if !ok {
		return zerolog.InfoLevel, printable(string(line))
	}
	name, _ := entry["@level"].(string)
	level, ok := levels[strings.ToLower(name)]
	if !ok {
		level = zerolog.InfoLevel
	}
	for _, key := range slices.Sorted(maps.Keys(entry)) {
		if !strings.HasPrefix(key, "@") {
			message += fmt.Sprintf(" %s=%v", key, entry[key])
		}
	}
	return level, printable(message)
}

// printable replaces control characters, so that a plugin cannot control the terminal that shows the log.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, s)
}
