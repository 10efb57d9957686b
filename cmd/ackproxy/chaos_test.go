//go:build !nochaos

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// exampleConsumer builds the share consumer from the examples.
func exampleConsumer(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "consumer")
	if err := testenv.Build("examples/consumer-go", path); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestChaosTest finds the mistakes of careless consumers, and none in a careful one.
func TestChaosTest(t *testing.T) {
	t.Parallel()
	consumer := exampleConsumer(t)
	for _, c := range []struct {
		scenario, how string
		failed        string // the expectation that fails
		story         string // text in the story of the record
	}{
		{"lost-replies", "", "", ""},
		{"duplicate-delivery", "", "", ""},
		{"lost-replies", "-careless", "no record is lost", `Policy "chaos": `},
		{"duplicate-delivery", "-forgetful", "at most 0 duplicates", "The connection was closed"},
	} {
		t.Run(c.scenario+c.how, func(t *testing.T) {
			t.Parallel()
			args := []string{"chaos", "test", c.scenario, "-o", "json", "--", consumer, "-bootstrap", "{bootstrap}"}
			if c.how != "" {
				args = append(args, c.how)
			}

			out, err := clitest.Command(t, args...).Output()
			var r consumertest.Result
			if bad := json.Unmarshal(out, &r); bad != nil {
				t.Fatalf("decoding the result: %v (command error %v): %s", bad, err, out)
			}

			for _, check := range r.Checks {
				if check.OK == (check.What == c.failed) {
					t.Errorf("got check %+v, want only %q to fail", check, c.failed)
				}
			}

			if r.OK != (c.failed == "") || r.OK != (err == nil) {
				t.Errorf("chaos test: got ok=%v and error %v, want ok=%v and a matching exit status:\n%s",
					r.OK, err, c.failed == "", out)
			}
			if c.failed == "" {
				return
			}

			args[4] = "text"
			if out, _ := clitest.Command(t, args...).Output(); !strings.Contains(string(out), "FAILED  "+c.failed) ||
				!strings.Contains(string(out), c.story) {
				t.Errorf("text report: got\n%s\nwant the failed check %q and the story %q", out, c.failed, c.story)
			}
		})
	}
}

// TestChaosTestStatesDuplicates has a consumer that repeats its work after a fault, in a scenario that allows that.
func TestChaosTestStatesDuplicates(t *testing.T) {
	t.Parallel()
	consumer := exampleConsumer(t)
	scenario := clitest.ConfigFile(t,
		"rules: [{name: a, match: {type: accept}, when: {times: 1}, do: {error: INVALID_RECORD_STATE}}]\ntraffic: {lock: 1s}")
	for flag, want := range map[string]string{
		"--strict":        `(?s)no record is lost: 0 lost of 200, by standard output\n.*note    [1-9]\d* processed again`,
		"--no-duplicates": `FAILED  at most 0 duplicates: [1-9]\d* processed again`,
	} {
		out, err := clitest.Command(t, "chaos", "test", scenario, flag, "--", consumer, "-forgetful").Output()
		if !regexp.MustCompile(want).Match(out) || (err == nil) != (flag == "--strict") {
			t.Errorf("chaos test %s: got error %v and\n%s\nwant success=%v and a match for %q",
				flag, err, out, flag == "--strict", want)
		}
	}
}

// TestChaosMistakes checks the positions of mistakes in a scenario.
func TestChaosMistakes(t *testing.T) {
	file := filepath.Join(t.TempDir(), "mine.yaml")
	if err := os.WriteFile(file, []byte("rules:\n  - name: a\n    do: {error: NONE}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := clitest.InProcess(t, "chaos", "test", file, "--", "true")
	if want := file + ":3:17: rules[0].do.error: a rule cannot fake success"; r.Status != 2 ||
		!strings.HasPrefix(r.Err, want) {
		t.Errorf("got status %d and %q, want 2 and the prefix %q", r.Status, r.Err, want)
	}
}

func TestScenarioInInvalidYAML(t *testing.T) {
	file := filepath.Join(t.TempDir(), "mine.yaml")
	if err := os.WriteFile(file, []byte("rules:\n  - {name: a:, do: {error: NONE}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := clitest.InProcess(t, "chaos", "test", file, "--", "true")
	if r.Status != 2 || !strings.Contains(r.Err, file+":2:") || !strings.Contains(r.Err, "not valid YAML") {
		t.Errorf("got status %d and %q, want 2 and the place of the invalid YAML", r.Status, r.Err)
	}
}

// TestWithoutChaos checks that the build tag nochaos removes fault injection, and that the rest compiles. "make vet"
// checks the rest and its tests.
func TestWithoutChaos(t *testing.T) {
	t.Parallel()
	deps := func(args ...string) bool {
		out, err := testenv.Go(t, append([]string{"list", "-deps"}, args...)...).Output()
		if err != nil || !strings.Contains(string(out), "ackproxy/proxy\n") {
			t.Fatalf("go list -deps: got error %v and\n%s\nwant a list with ackproxy/proxy", err, out)
		}
		return strings.Contains(string(out), "ackproxy/policy/chaos\n")
	}

	if !deps(".") || deps("-tags", "nochaos", ".") {
		t.Error("want policy/chaos in the default build, and not in the nochaos build")
	}
	if out, err := testenv.Go(t, "list", "-export", "-tags", "nochaos", ".").CombinedOutput(); err != nil {
		t.Errorf("compiling with the tag nochaos: %v\n%s", err, out)
	}
}

// otherErrorsTable lists the errors of the APIs outside share groups.
func otherErrorsTable() string {
	text := "\n| Other API | In both phases | Only `request` | Only `response` |\n|---|---|---|---|\n"
	codes := chaos.Codes()
	for _, api := range []chaos.API{chaos.Produce, chaos.Metadata, chaos.FindCoordinator, chaos.InitProducerID,
		chaos.EndTxn} {
		var cells [3][]string
		for _, c := range codes {
			column := 1 + c.Phase
			if c.Phase ^= 1; slices.Contains(codes, c) {
				column = 0
			}
			if name := "`" + c.Name + "`"; c.API == api && !slices.Contains(cells[column], name) {
				cells[column] = append(cells[column], name)
			}
		}

		text += fmt.Sprintf("| %s | %s | %s | %s |\n",
			api, strings.Join(cells[0], ", "), strings.Join(cells[1], ", "), strings.Join(cells[2], ", "))
	}

	return text
}

// TestChaosPage compares the reference of scenarios with the program. It has every setting and every error.
func TestChaosPage(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString(settingsTable(t, chaos.Scenario{}) + "\n## Errors\n\n" +
		"The table shows the phases in which you can use each error. `top_level_error` fails a whole request.\n\n" +
		"| Error | `error` | `top_level_error` | `top_level_error` of a heartbeat |\n|---|---|---|---|\n")

	places := map[bool]map[string][]string{false: {}, true: {}}
	beats := map[string]string{}
	var names []string
	for _, c := range chaos.Codes() {
		if c.API > chaos.ShareGroupHeartbeat {
			continue
		}
		if !slices.Contains(names, c.Name) {
			names = append(names, c.Name)
		}

		at, place := places[c.Whole], c.Phase.String()
		if c.API == chaos.ShareGroupHeartbeat {
			beats[c.Name] = place
			continue
		}
		if c.API == chaos.ShareFetch && c.Name == "SHARE_SESSION_LIMIT_REACHED" {
			place += " (ShareFetch only)"
		}
		if !slices.Contains(at[c.Name], place) {
			at[c.Name] = append(at[c.Name], place)
		}
	}

	for _, n := range names {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n",
			n, strings.Join(places[false][n], ", "), strings.Join(places[true][n], ", "), beats[n])
	}
	compareBlock(t, "../../docs/reference/chaos.md", b.String()+otherErrorsTable())
}

// TestScenariosPage compares the list of scenarios in the guide with the built-in ones.
func TestScenariosPage(t *testing.T) {
	t.Parallel()
	table := "| Scenario | What happens |\n|---|---|\n"
	for _, name := range chaos.Presets() {
		text, _ := chaos.Preset(name)
		var scenario struct{ About string }
		if err := yaml.Unmarshal(text, &scenario); err != nil || scenario.About == "" {
			t.Fatalf("%s does not say what it is about: %v", name, err)
		}
		table += fmt.Sprintf("| `%s` | %s |\n", name, scenario.About)
	}
	compareBlock(t, "../../docs/chaos.md", table)
}
