package host

import (
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/rs/zerolog"
)

// newDebugLogAdapter passes the messages of go-plugin on at debug level. superviseProcess logs everything important
// itself.
func newDebugLogAdapter(log zerolog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(&debugLogSink{log})
	return l
}

type debugLogSink struct{ log zerolog.Logger }

// Accept implements hclog.SinkAdapter.
func (s *debugLogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	if level < hclog.Debug {
		return
	}
	e := s.log.Debug()
	for i := 0; i+1 < len(args); i += 2 {
		e = e.Str(fmt.Sprint(args[i]), fmt.Sprint(args[i+1]))
	}
	e.Msg(msg)
}
