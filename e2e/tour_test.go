package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const tourGroup = "ackproxy-trial"

var (
	tourStep      = regexp.MustCompile("(?s)(.*?)```(\\w+)\n(.*?)```")
	tourFileName  = regexp.MustCompile("Save .*? as `([^`]+)`")
	tourRestart   = regexp.MustCompile("(?i)restart the proxy[^`]*`(-[^`]+)`")
	tourFunction  = regexp.MustCompile(`(?ms)^\w+\(\) \{$.*?^\}\n`)
	tourAsksProxy = regexp.MustCompile(`(?m)^ackproxy (run|tail|pause|resume|chaos \w+|report|explain)\b`)
	tourFinding   = regexp.MustCompile("`([A-Z_]{4,})`")
)

// tour is a reader of the README with two terminals.
type tour struct {
	t           *testing.T
	home, admin string
	shell       func(commands string, want ...string) string
	functions   string // shell functions that earlier steps have defined
	runCommand  string
	proxy       *kafka.Process
}

// TestTour runs the README's tour as it is written, apart from the ports. The report may have only the findings that
// the README names.
func TestTour(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each step, and an expired lock")
	c := sharedCluster(t, oneBroker)
	port := testkit.Ports(t, 4)
	r := &tour{t: t, home: dir(t), admin: fmt.Sprint("127.0.0.1:", port+3)}
	r.shell = newShell(t, r.home)
	defer r.stopProxy()

	readme, err := os.ReadFile("../README.md")
	noError(t, err)
	_, text, _ := strings.Cut(string(readme), "\n## Log every acknowledgement\n")
	text, _, _ = strings.Cut(text, "\n## Performance overhead\n")
	listen := fmt.Sprint("127.0.0.1:", port)
	text = strings.NewReplacer("localhost:9092", c.Bootstrap(), "127.0.0.1:19092", listen,
		"ackproxy run ", fmt.Sprintf("ackproxy run --listen %s --broker-ports %d ", listen, port+1)).Replace(text)
	text = tourAsksProxy.ReplaceAllString(text, "$0 --admin "+r.admin)

	var announced []findings.Kind
	for _, name := range tourFinding.FindAllStringSubmatch(text, -1) {
		if kind := findings.Kind(strings.ToLower(name[1])); slices.Contains(findings.Kinds, kind) {
			announced = append(announced, kind)
		}
	}

	for _, step := range tourStep.FindAllStringSubmatch(text, -1) {
		prose, language, code := step[1], step[2], step[3]
		r.follow(prose, language, code)
		if strings.Contains(code, "ackproxy explain") {
			if report := r.report(c.Bootstrap(), announced); report.Topics[0].Balance.Lost != 1 {
				t.Errorf("before the replay: got the balance %+v, want 1 lost record", report.Topics[0].Balance)
			}
		}
	}

	testkit.Within(t, 2*time.Minute, "the replay to be old enough for a backlog", func() bool {
		all := sharelag.TakeSnapshot(t.Context(), c.Client(), tourGroup).Groups[tourGroup].Partitions
		return len(all) == 1 && all[0].HasLag() && all[0].Log.Arrived != nil && all[0].Log.Arrived[ledger.Age30s] == 0
	})

	isLost := func(kind findings.Kind) bool { return kind == findings.Lost }
	last := r.report(c.Bootstrap(), slices.DeleteFunc(slices.Clone(announced), isLost)).Topics[0]
	if last.Balance.Replayed != 1 || last.Checks[findings.Accounted] != findings.OK || last.OldestWaitingMs > 0 {
		t.Errorf("at the end: got %+v, want 1 replayed record, all accounted for, and none that waits", last)
	}

	noError(t, watchWebUI(within(t, time.Minute), r.admin, tourGroup, func(page webUI) bool {
		for _, note := range page.Attention {
			kind := findings.Kind(note.Kind)
			if slices.Contains(findings.Kinds, kind) && !slices.Contains(announced, kind) {
				t.Errorf("the web UI has a finding that the README does not announce: %+v", note)
			}
		}
		return page.Summary.Lag == nil
	}))
}

// follow does what a paragraph and its block of code say.
func (r *tour) follow(prose, language, code string) {
	if flags := tourRestart.FindStringSubmatch(prose); flags != nil {
		r.runCommand += " " + flags[1]
		if language != "yaml" {
			r.restartProxy()
		} else {
			defer r.restartProxy()
		}
	}

	switch {
	case language == "yaml":
		name := tourFileName.FindStringSubmatch(prose)[1]
		noError(r.t, os.WriteFile(filepath.Join(r.home, name), []byte(code), 0o600))
		if rule := regexp.MustCompile(`- name: (\w+)`).FindStringSubmatch(code); rule != nil {
			testkit.Eventually(r.t, "the reload", func() bool {
				return strings.Contains(r.get("/status"), `"`+rule[1]+`"`)
			})
		}
	case strings.Contains(code, "ackproxy run "):
		before, flags, _ := strings.Cut(code, "ackproxy run ")
		r.shell(before)
		r.runCommand = "exec ./ackproxy run " + strings.TrimSpace(flags)
		r.restartProxy()
	case language == "sh":
		r.shell(r.functions + code)
		r.functions += tourFunction.FindString(code)
	}
}

func (r *tour) restartProxy() {
	r.stopProxy()
	var err error
	r.proxy, err = kafka.Start("bash", []string{"-c", r.runCommand + " >> proxy.log 2>&1"},
		kafka.ProcessOptions{Dir: r.home})
	noError(r.t, err)
	testkit.Eventually(r.t, "a ready proxy", func() bool { return r.get("/readyz") != "" })
}

func (r *tour) stopProxy() {
	if r.proxy != nil {
		noError(r.t, r.proxy.Stop(time.Minute))
	}
}

// get returns a page of the admin port, or "" after any failure.
func (r *tour) get(path string) string {
	response, err := http.Get("http://" + r.admin + path)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return ""
	}
	return string(body)
}

// report runs the README's report, and fails for a finding of another kind than the allowed ones.
func (r *tour) report(brokers string, allowed []findings.Kind) (report findings.Report) {
	command := fmt.Sprintf("ackproxy report --admin %s --group %s --upstream %s", r.admin, tourGroup, brokers)
	r.shell(command + "\n" + command + " -o json > report.json")
	text, err := os.ReadFile(filepath.Join(r.home, "report.json"))
	noError(r.t, err, json.Unmarshal(text, &report))

	for _, f := range report.Findings {
		if !slices.Contains(allowed, f.Kind) {
			r.t.Errorf("the README does not announce the finding %s: %s", f.Kind, f.Text)
		}
	}
	return report
}
