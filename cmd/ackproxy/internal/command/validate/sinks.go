package validate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// sinkReport is the result for one Kafka sink.
type sinkReport struct {
	Sink     string   `json:"sink"`
	Problems []string `json:"problems"`
	Notes    []string `json:"notes,omitempty"`
}

// unwritablePathWarnings names files that cannot be written or rotated, and a state directory that cannot be used. They
// are not errors, because the proxy may run on another machine or as another user.
func unwritablePathWarnings(c config.Config, file string) (warnings []config.Problem) {
	for _, s := range c.AllSinks() {
		if err := s.CheckFile(); err != nil {
			warnings = append(warnings, config.Problem{
				File:    file,
				Key:     "audit.sinks",
				Problem: err.Error(),
				Hint:    "put it in a directory that ackproxy may write; in a container, mount that directory",
			})
		}

		if reason := unusableAuditPathReason(s.Path); reason != "" {
			warnings = append(warnings, config.Problem{
				File:    file,
				Key:     "audit.sinks",
				Problem: reason,
				Hint:    "ackproxy run would fail to start; name a file",
			})
		}

		if dir := filepath.Dir(s.Path); s.Type == audit.File && isMissing(dir) && !containsStateDir(dir, c.State.Dir) {
			warnings = append(warnings, config.Problem{
				File:    file,
				Key:     "audit.sinks",
				Problem: "the directory " + dir + " does not exist",
				Hint:    "ackproxy run would fail to start; create it for the user of ackproxy, unless systemd or a volume provides it",
			})
		}
	}

	if dir := c.State.Dir; dir != "" {
		if err := checkDirWritableOrCreatable(dir); err != nil {
			warnings = append(warnings, config.Problem{
				File:    file,
				Key:     "state.dir",
				Problem: err.Error(),
				Hint:    "ackproxy run would fail to start; name a directory that it may write",
			})
		}
	}

	if warning, found := app.UnwritableFileWarning(c, file); found {
		warnings = append(warnings, warning)
	}
	return warnings
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// containsStateDir reports whether a directory is the state directory or one of its parents. "ackproxy run" creates
// those.
func containsStateDir(dir, stateDir string) bool {
	below, err := filepath.Rel(dir, stateDir)
	return stateDir != "" && err == nil && filepath.IsLocal(below)
}

// checkDirWritableOrCreatable returns an error if this process could neither write a directory nor create it. It
// changes nothing.
func checkDirWritableOrCreatable(dir string) error {
	existing := filepath.Clean(dir)
	info, err := os.Stat(existing)
	for errors.Is(err, fs.ErrNotExist) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
		info, err = os.Stat(existing)
	}

	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", existing)
	case !isWritable(existing):
		return fmt.Errorf("%s cannot be written by this user", dir)
	}
	return nil
}

func isWritable(path string) bool {
	return (audit.Sink{Type: audit.File, Path: path}).CheckFile() == nil
}

// unusableAuditPathReason says why a path cannot be an audit file, whoever opens it, or returns "".
func unusableAuditPathReason(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return path + " is a directory"
	}

	target, err := os.Readlink(path)
	if err != nil {
		return ""
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(path), target)
	}
	if isMissing(path) && isMissing(filepath.Dir(target)) {
		return path + " is a link into " + filepath.Dir(target) + ", which does not exist"
	}

	return ""
}

// checkKafkaSinks checks the Kafka sinks of all audit logs.
func checkKafkaSinks(ctx context.Context, c config.Config) (all []sinkReport) {
	for _, s := range c.AllSinks() {
		if s.Type == audit.Kafka {
			limited, cancel := failover.WithTimeout(ctx, policyTimeout)
			problems, notes := s.Resolve(c.Upstream.Client()).CheckOnline(limited)
			cancel()
			all = append(all, sinkReport{Sink: s.String(), Problems: append([]string{}, problems...), Notes: notes})
		}
	}
	return all
}

// accessAcceptedText says what else an online check without a problem has shown. Its notes name the topics that it
// could not check.
const accessAcceptedText = "and refused neither its credentials nor its permissions"

func (r *sinkReport) print(w io.Writer) {
	fmt.Fprintf(w, "audit sink %s:", r.Sink)
	if len(r.Problems) == 0 {
		fmt.Fprint(w, " its cluster can be reached, ", accessAcceptedText)
	}
	fmt.Fprintln(w)
	for _, n := range r.Notes {
		fmt.Fprintf(w, "  note: %s\n", n)
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  problem: %s\n", term.Visible(p))
	}
}
