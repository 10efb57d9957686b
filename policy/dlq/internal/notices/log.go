package notices

import (
	"fmt"

	"github.com/rs/zerolog"
)

// Log writes messages to a logger, and gives their text to a function. A hook of zerolog would miss the messages below
// the program's global level. The zero value discards everything.
type Log struct {
	logger *zerolog.Logger
	notify func(string)
}

// NewLog returns a Log. Both arguments may be nil.
func NewLog(logger *zerolog.Logger, notify func(string)) Log {
	return Log{logger: logger, notify: notify}
}

// WithLevel begins a message.
func (l Log) WithLevel(level zerolog.Level) Event {
	e := Event{notify: l.notify}
	if l.logger != nil {
		e.fields = l.logger.WithLevel(level)
	}
	return e
}

// Info begins a message that needs no action.
func (l Log) Info() Event { return l.WithLevel(zerolog.InfoLevel) }

// Warn begins a message about a problem that has lost nothing yet.
func (l Log) Warn() Event { return l.WithLevel(zerolog.WarnLevel) }

// Error begins a message about a loss, or about a problem that will not end by itself.
func (l Log) Error() Event { return l.WithLevel(zerolog.ErrorLevel) }

// Event is a message that has not been sent yet.
type Event struct {
	fields   *zerolog.Event // its methods accept nil
	caseName string         // the values of the text fields
	notify   func(string)
}

// Str adds a field, unless its value is empty.
func (e Event) Str(key, value string) Event {
	if value == "" {
		return e
	}
	e.fields.Str(key, value)
	e.caseName += value + "\x00"
	return e
}

// Int adds a field.
func (e Event) Int(key string, value int) Event {
	e.fields.Int(key, value)
	return e
}

// Msg sends the message.
func (e Event) Msg(text string) {
	e.fields.Msg(text)
	if e.notify != nil {
		e.notify(text)
	}
}

// Msgf sends the message.
func (e Event) Msgf(format string, args ...any) { e.Msg(fmt.Sprintf(format, args...)) }
