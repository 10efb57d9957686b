package syncs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// A requirement names a system call, and a path that must be synced before or after each such call.
type requirement struct {
	call          string // a regular expression
	before, after string // a path, in which ${1} is the first group of the call
}

// renameOf requires that a file is synced before it gets its name.
func renameOf(name string) requirement {
	return requirement{call: `rename\w*\([^"]*"([^"]*` + name + `)"`, before: "${1}"}
}

// renameInDir requires that a file's directory is synced after the file has got its name.
func renameInDir(name string) requirement {
	return requirement{call: `rename\w*\([^"]*"([^"]*)/[^"/]*` + name + `"`, after: "${1}"}
}

func TestFilesAreSynced(t *testing.T) {
	testenv.Needs(t, "strace")
	for _, c := range []struct {
		dir, test    string
		requirements []requirement
	}{
		{"internal/spool", "TestDisplacedFilesAreWrittenAgain", []requirement{
			renameOf(`\.spool\.new`), renameInDir(`\.spool\.new`),
		}},
		{"internal/spool", "TestRollback", []requirement{renameInDir(`\.spool`)}},
		{"internal/spool", "TestTornTail", []requirement{{call: `ftruncate\(\d+<(.*\.spool)>`, after: "${1}"}}},
		{"internal/spool", "TestEmptyDirectoriesAreRemoved", []requirement{
			{call: `mkdirat\([^"]*"([^"]*)/q-[^"/]*"`, after: "${1}"},
		}},
		{"policy/dlq", "TestDamagedClustersFile", []requirement{renameOf(`clusters\.json-\d+`)}},
		{"policy/audit/internal/journal", "TestCompressedSegmentAfterAFault", []requirement{
			renameOf(`\.draft`), renameInDir(`\.draft`),
		}},
		{"policy/audit/internal/sink", "TestLimitOnALogThatWasNeverRotated", []requirement{
			renameOf(`\.tmp`), renameInDir(`\.tmp`),
		}},
		{"proxy/internal/topology", "TestTornStateDoesNotPreventAStart", []requirement{renameOf(`nodes\.json-\d+`)}},
		{"internal/rules", "TestLastGoodRules", []requirement{renameOf(`rules-v1/[^"]*`)}},
		{"cmd/ackproxy/internal/command/rules", "TestRecordOfEndedRules", []requirement{
			renameOf(`\.ended-\d+`), {call: `ftruncate\(\d+<(.*\.yaml)>`, after: "${1}"},
		}},
	} {
		t.Run(c.test, func(t *testing.T) {
			calls := trace(t, c.dir, c.test)
			for _, r := range c.requirements {
				r.check(t, calls)
			}
		})
	}
}

// trace runs a test of another package, and returns its system calls.
func trace(t *testing.T, dir, test string) string {
	path := filepath.Join(t.TempDir(), "trace")
	strace := fmt.Sprintf("strace -fy --seccomp-bpf -o %q -e trace=/^rename,mkdirat,ftruncate,fsync", path)
	command := exec.Command("go", "test", "-vet=off", "-short", "-exec", strace, "-run", "^"+test+"$", "../../"+dir)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("want %s to pass under strace, got %v:\n%s", test, err, output)
	}
	calls, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(calls)
}

func (r requirement) check(t *testing.T, calls string) {
	pattern := regexp.MustCompile(r.call)
	matches := pattern.FindAllStringSubmatchIndex(calls, -1)
	if len(matches) == 0 {
		t.Errorf("want a call that matches %s, got:\n%s", r.call, calls)
	}

	for _, match := range matches {
		side, searched := "after", calls[match[1]:]
		if r.before != "" {
			side, searched = "before", calls[:match[0]]
		}
		path := string(pattern.ExpandString(nil, r.before+r.after, calls, match))
		// A later sync of the directory comes too late for the next dead letter in it.
		nextAppend := regexp.MustCompile(`fsync\(\d+<` + regexp.QuoteMeta(path) + `/.*\.spool>`)
		searched = nextAppend.Split(searched, 2)[0]
		if !regexp.MustCompile(`fsync\(\d+<` + regexp.QuoteMeta(path) + `>`).MatchString(searched) {
			call, _, _ := strings.Cut(calls[match[0]:], "\n")
			t.Errorf("got no sync of %s %s %s, want one", path, side, call)
		}
	}
}
