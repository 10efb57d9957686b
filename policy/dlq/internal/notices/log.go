package notices

import (
	"io"

	"github.com/rs/zerolog"
)

// NewLog returns a logger that writes to log, and gives the text of each message to notify. Both may be nil.
func NewLog(log *zerolog.Logger, notify func(string)) zerolog.Logger {
	if log == nil {
		log = new(zerolog.New(io.Discard))
	}
	if notify == nil {
		return *log
	}
	return log.Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) { notify(message) }))
}
