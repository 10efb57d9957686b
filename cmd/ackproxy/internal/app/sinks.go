package app

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// serveAuditSinkLocations says where the audit log is. The caller reads it there, with its own rights.
func (a *App) serveAuditSinkLocations(w http.ResponseWriter, _ *http.Request) {
	places := source.Sinks{DeadLetters: len(a.dlqPolicies) > 0}
	for _, s := range a.config.SinksForReaders() {
		switch s.Type {
		case audit.File:
			places.Files = appendIfRegularFile(places.Files, s.Path)
		case audit.Stdout:
			places.Files = appendIfRegularFile(places.Files, "/proc/self/fd/1")
		case audit.Kafka:
			seeds, _, _ := s.Resolve(a.config.Upstream.Client()).Cluster.Seeds() // the settings were checked
			if len(seeds) > 0 {
				places.Topics = append(places.Topics, "kafka://"+seeds[0]+"/"+s.Topic)
			}
		}
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(places) // the caller has gone
}

// maxSearchedFileBytes bounds what one request of the web UI reads of the audit file.
const maxSearchedFileBytes = 128 << 20

// openEndOfAuditFile returns the end of the file that the web UI's own log is written to, or nil if there is none that
// can be read. The web UI then names the command that searches the whole log.
func (a *App) openEndOfAuditFile() source.Source {
	for _, s := range a.localLogs[0].sinks {
		if s.Type != audit.File {
			continue
		}
		if end, err := source.FileEnd(s.Path, maxSearchedFileBytes); err == nil {
			return end
		}
	}
	return nil
}

// appendIfRegularFile appends the path that another process needs for a file, unless that is a pipe or a device.
func appendIfRegularFile(paths []string, path string) []string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return paths
	}
	path, err := filepath.EvalSymlinks(path)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return paths
	}
	return append(paths, path)
}

// keptBytesPerRecord is what rotate.max_total needs for a record that is delivered alone. docs/sizing.md has the
// method.
const keptBytesPerRecord = 100

// logAuditRetention logs how much each audit file keeps.
func (a *App) logAuditRetention() {
	for _, s := range a.config.Audit.Sinks {
		r := s.Rotate
		switch {
		case s.Type != audit.File:
		case r == nil || (r.MaxTotal == 0 && r.MaxFiles == 0 && r.MaxAge == 0):
			a.log.Info().Str("path", s.Path).
				Msg("this audit log has no size limit: --audit-keep 1GiB limits it by deleting the oldest events")
		case r.MaxTotal > 0 && r.Compress != "none":
			a.log.Info().Str("path", s.Path).
				Msg(fmt.Sprintf(
					"the audit log keeps at most %s: about %.2f million records if they are delivered one at a time",
					settings.FormatSize(r.MaxTotal), float64(r.MaxTotal)/keptBytesPerRecord/1e6))
		}
	}
}
