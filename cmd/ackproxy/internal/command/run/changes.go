package run

import (
	"bytes"
	"os"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// startupFile is the configuration file as it was at the start.
type startupFile struct {
	sources config.Sources
	text    []byte
}

// readStartupFile returns nil if there is no file, or if it cannot be read twice, like a pipe.
func readStartupFile(s config.Sources) *startupFile {
	if info, err := os.Stat(s.File); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, _ := files.ReadText(s.File) // config.Load reports the error
	return &startupFile{sources: s, text: text}
}

// logIfChanged tells those who expect SIGHUP to reload the file what they have to do.
func (f *startupFile) logIfChanged(log zerolog.Logger) {
	if f == nil {
		return
	}

	log = log.With().Str("file", f.sources.File).Logger()
	text, err := files.ReadText(f.sources.File)
	if err != nil {
		log.Error().Err(err).Msg("the configuration file cannot be read any more: a restart would fail")
		return
	}
	if bytes.Equal(text, f.text) {
		return
	}

	if _, report := config.Load(f.sources); len(report.Problems) > 0 {
		log.Error().Stringer("first", report.Problems[0]).
			Msg("the configuration file has changed, and has mistakes: a restart would fail (ackproxy validate lists them)")
		return
	}
	log.Warn().Msg("the configuration file has changed: a restart applies it")
}
