//go:build unix

package chaos

import (
	"encoding/xml"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestEvidence(t *testing.T) {
	t.Parallel()
	consumer, records := program(t, "./consumer"), "--records ../../examples/consumer-spring/purchases.jsonl"
	for name, c := range map[string]struct {
		flags, evidence, script string
		ok                      bool
		check                   string
	}{
		"silent":           {"duplicate-delivery", "", `"$0" >/dev/null`, true, "not checked: at most 0 duplicates"},
		"silent, strict":   {"poison-record --strict", "", `"$0" >/dev/null`, false, "not checked: no record is lost"},
		"standard error":   {"lost-replies", "", `"$0" -bug trusts-failed-ack >&2`, false, lost},
		"database":         {"consumer-crash --strict " + records, "cat {dir}/db", `"$0" >>{dir}/db`, true, "ok: no record is lost"},
		"database, losses": {"consumer-crash " + records, "cat {dir}/db", `"$0" -bug acks-first >>{dir}/db`, false, lost},
		"log file":         {"lost-replies --strict", "cat {dir}/log", `"$0" -log skips -bug trusts-failed-ack >>{dir}/log`, false, "not checked: no record is lost: lines such as"},
		"empty database":   {"poison-record", "true", `"$0"`, false, lost + ": 200 lost"},
		"broken database":  {"poison-record", "false", `"$0"`, false, "failed: the evidence of work can be read"},
		"members":          {"consumer-crash --strict --members 3", "", `"$0"`, true, "ok: faults are injected: 9 were"},
		"members, losses":  {"consumer-crash --members 3", "", `"$0" -bug acks-first`, false, lost},
		"stops at once":    {"all", "", `exit 0`, false, "not checked: no stall"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if r := try(t, c.flags, "--evidence-command", c.evidence, "--", "sh", "-c", c.script, consumer)[0]; r.OK != c.ok || !r.has(c.check) {
				t.Errorf("%+v", r)
			}
		})
	}
}

// TestOldEvidence: the keys of an earlier scenario must not pass for work.
func TestOldEvidence(t *testing.T) {
	t.Parallel()
	db := filepath.Join(t.TempDir(), "db")
	args := []string{"--evidence-command", "cat " + db, "--", "sh", "-c", `"$0" >>` + db, program(t, "./consumer")}
	if r := try(t, "poison-record consumer-crash", args...); !r[0].OK || r[1].OK || !strings.Contains(r[1].Error, "--setup-command") {
		t.Errorf("%+v", r)
	}
	passes(t, try(t, "poison-record --setup-command", append([]string{"rm " + db}, args...)...))
}

// TestReport reads the JUnit report of a failure, and runs the command that repeats it.
func TestReport(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "new", "report.xml")
	r := try(t, "poison-record --strict --junit", file, "--", "sh", "-c", `printf ']]></system-out><a>&\033\000\377\n'; "$0" -bug rejects-all`, program(t, "./consumer"))[0]
	var report struct {
		Output   string   `xml:"testsuite>system-out"`
		Failures []string `xml:"testsuite>testcase>failure"`
	}
	if err := xml.Unmarshal(must(os.ReadFile(file)), &report); err != nil || !strings.HasPrefix(report.Output, "]]></system-out><a>&") ||
		len(report.Failures) != 2 || !strings.Contains(report.Failures[0], r.Repeat) || r.Rejects < 201 || r.Accepts > 0 {
		t.Errorf("%v: %+v, %+v", err, report, r)
	}
	out, err := exec.Command("sh", "-c", r.Repeat).CombinedOutput()
	if text := string(out); err == nil || !strings.Contains(text, "200 rejected") || !strings.Contains(text, r.Repeat) || strings.Contains(text, "\033") {
		t.Errorf("%v: %q", err, out)
	}
}

func TestIgnoredSIGTERM(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/s.yaml", []byte("process: [{name: a, do: terminate, grace: 1s}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf(`mkdir %s/first || exec "$0"; trap : TERM; "$0"; sleep 300`, dir)
	if r := try(t, "", dir+"/s.yaml", "--", "sh", "-c", script, program(t, "./consumer"))[0]; !r.has("failed: the consumer stops within 1s") || !r.has("ok: no record is lost") {
		t.Errorf("%+v", r)
	}
}
