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
	maxLine          = 4 << 10 // bytes; the rest of a longer line is dropped
	burstLines       = 100     // lines that can be logged at once
	lineInterval     = 20 * time.Millisecond
	bytesBeforePause = 64 << 10 // bytes to read without logging anything before the reader pauses
	readerPause      = 5 * time.Millisecond
)

// outputLogger logs the output of a plugin, line by line. If a plugin prints too much, its lines are only counted, and
// the plugin has to wait because its pipe is full.
type outputLogger struct {
	log             zerolog.Logger
	now             func() time.Time
	sleep           func(time.Duration)
	mu              sync.Mutex
	line            []byte
	truncated       bool // the current line was longer than maxLine
	budget          int
	refilledAt      time.Time // when budget was last increased
	suppressedLines int       // number of lines that were not logged
	bytesSincePause int
	lastText        string // last line with text, which often explains why the process ended
}

func newOutputLogger(log zerolog.Logger) *outputLogger {
	return &outputLogger{log: log, now: time.Now, sleep: time.Sleep, budget: burstLines, refilledAt: time.Now()}
}

// Write never fails, because output must not end anything.
func (o *outputLogger) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	n := len(p)
	for len(p) > 0 {
		end := bytes.IndexByte(p, '\n')
		piece := p
		if end >= 0 {
			piece = p[:end]
		}

		capacity := maxLine - len(o.line)
		o.truncated = o.truncated || len(piece) > capacity
		o.line = append(o.line, piece[:min(len(piece), capacity)]...)

		if end < 0 {
			break
		}

		o.logLineRateLimited()
		p = p[end+1:]
	}

	o.bytesSincePause += n
	if o.bytesSincePause >= bytesBeforePause {
		o.bytesSincePause = 0
		if o.suppressedLines > 0 || o.truncated {
			o.sleep(readerPause)
		}
	}
	return n, nil
}

// flush logs an unfinished line, and the number of lines that were not logged.
func (o *outputLogger) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.line) > 0 {
		o.logLineRateLimited()
	}
	o.logSuppressedCount()
}

// lastLine returns the last line with text.
func (o *outputLogger) lastLine() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastText
}

func (o *outputLogger) logLineRateLimited() {
	level, text, fields := parseLogLine(o.line)
	if o.truncated {
		text += " …"
	}

	o.line = o.line[:0]
	o.truncated = false
	if strings.TrimSpace(text) == "" {
		return
	}

	o.lastText = text
	now := o.now()
	if add := int(now.Sub(o.refilledAt) / lineInterval); add > 0 {
		o.budget = min(burstLines, o.budget+add)
		o.refilledAt = now
	}
	if o.budget == 0 {
		o.suppressedLines++
		return
	}

	o.budget--
	o.logSuppressedCount()
	o.log.WithLevel(level).Fields(fields).Msg(text)
}

func (o *outputLogger) logSuppressedCount() {
	if o.suppressedLines > 0 {
		o.log.Warn().Int("lines", o.suppressedLines).Msg("some output of the plugin was not logged")
		o.suppressedLines = 0
	}
}

var levels = map[string]zerolog.Level{
	"trace": zerolog.TraceLevel, "debug": zerolog.DebugLevel, "warn": zerolog.WarnLevel, "error": zerolog.ErrorLevel,
}

// parseLogLine parses a line of hclog's JSON format. Other lines are plain text.
func parseLogLine(line []byte) (logLevel zerolog.Level, messageText string, fields map[string]any) {
	var entry map[string]any
	if json.Unmarshal(line, &entry) != nil {
		return zerolog.InfoLevel, replaceControlChars(string(line)), nil
	}

	message, ok := entry["@message"].(string)
	if !ok {
		return zerolog.InfoLevel, replaceControlChars(string(line)), nil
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
	return level, replaceControlChars(message), selectFields(entry)
}

// selectFields returns the fields that the built-in policies log too. Any other key could replace a field of the proxy,
// or conflict with its type in a search index.
func selectFields(entry map[string]any) map[string]any {
	fields := map[string]any{}
	for _, key := range []string{"topic", "source_topic", "group", "spool", "queue", "file", "setting"} {
		if text, ok := entry[key].(string); ok {
			fields[key] = replaceControlChars(text)
		}
	}
	if count, ok := entry["dead_letters"].(float64); ok {
		fields["dead_letters"] = int64(count)
	}
	return fields
}

// replaceControlChars replaces control characters, so that a plugin cannot control the terminal that shows the log.
func replaceControlChars(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, s)
}
