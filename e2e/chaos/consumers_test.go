//go:build unix

package chaos

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testenv"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

const (
	lost       = "failed: no record is lost"
	dropped    = "failed: no record is rejected or given up"
	duplicates = "failed: at most 0 duplicates"
	stopped    = "failed: all records are settled within 30s after the last fault: the consumer stopped"
)

// bugs has the bugs of ./consumer, each with a scenario that must find it.
var bugs = []struct{ name, scenario, check string }{
	{"none", "poison-record", ""},
	{"none-with-output", "produce-errors", ""},
	{"acks-first", "consumer-crash", lost},
	{"trusts-failed-ack", "lost-replies", lost},
	{"not-idempotent", "duplicate-delivery", duplicates},
	{"skips-redeliveries", "consumer-crash", lost},
	{"accepts-rest-on-sigterm", "consumer-sigterm", lost},
	{"exits-on-failed-ack", "lock-expiry", stopped},
	{"exits-on-poison", "poison-record", stopped},
	{"rejects-poisoned-batch", "poison-record", dropped},
	{"rejects-all", "lost-replies", dropped + ": 200 rejected, 0 given up"},
	{"releases-all", "lost-replies", lost + ": 200 lost"},
	{"ignores-failed-produce", "produce-errors", lost},
}

// TestPlantedBugs finds each bug, and nothing in the same consumer without one. With -all it writes the table in the
// reference.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()
	consumer, table := program(t, "./consumer"), make([][]result, len(bugs))
	t.Cleanup(func() {
		if *all && !t.Failed() && !slices.ContainsFunc(table, func(row []result) bool { return row == nil }) {
			writeTable(t, table)
		}
	})
	for i, bug := range bugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			args := []string{"--strict", "--", consumer, "-bug", bug.name}
			if bug.scenario == "produce-errors" {
				args = slices.Concat([]string{"--evidence-topic=results"}, args, []string{"-output=results"})
			}
			if table[i] = try(t, orAll(bug.scenario), args...); bug.check == "" {
				passes(t, table[i])
			} else if !slices.ContainsFunc(table[i], func(r result) bool { return r.Scenario == bug.scenario && !r.OK && r.has(bug.check) }) {
				t.Errorf("%s lacks %q: %+v", bug.scenario, bug.check, table[i])
			}
		})
	}
}

func writeTable(t *testing.T, table [][]result) {
	const page, begin, end = "../../docs/reference/chaos-test.md", "<!-- make chaos-bugs -->\n", "<!-- end -->\n"
	text := "| bug | " + strings.Join(chaos.Presets(), " | ") + " |\n|---|" + strings.Repeat("---|", len(chaos.Presets())) + "\n"
	for i, row := range table {
		cells := map[string]string{}
		for _, r := range row {
			cells[r.Scenario] = cell(r)
		}
		text += "| " + bugs[i].name + " |"
		for _, name := range chaos.Presets() {
			text += " " + cmp.Or(cells[name], "-") + " |"
		}
		text += "\n"
	}
	t.Log("\n" + text)
	before, rest, _ := strings.Cut(string(must(os.ReadFile(page))), begin)
	_, after, _ := strings.Cut(rest, end)
	if err := os.WriteFile(page, []byte(before+begin+text+end+after), 0o644); err != nil {
		t.Error(err)
	}
}

func cell(r result) string {
	if r.OK {
		return "ok"
	}
	for _, c := range [][2]string{{stopped, "stopped"}, {dropped, "dropped"}, {lost, "lost"}, {duplicates, "twice"}} {
		if r.has(c[0]) {
			return "**" + c[1] + "**"
		}
	}
	return "**failed**"
}

// java starts a JVM with little processor time.
var java = []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx128m"}

func javaExample(t *testing.T) []string {
	testenv.Needs(t, "Java")
	jars, dir := must(kafka.Jars(t.Context(), kafka.Versions[0])), t.TempDir()
	path := dir
	for _, name := range []string{"kafka-clients", "slf4j-api", "snappy-java", "lz4-java", "zstd-jni"} {
		path += ":" + strings.Join(must(filepath.Glob(jars+"/"+name+"-*.jar")), ":")
	}
	if err := kafka.Run(t.Context(), "javac", "-J"+java[1], "-cp", path, "-d", dir, "../../examples/consumer-java/src/main/java/Consumer.java"); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(java, []string{"-cp", path, "Consumer", "{bootstrap}"})
}

func pythonExample(t *testing.T) []string {
	testenv.Needs(t, "Python")
	return []string{must(client.Interpreter(t.Context())), "../../examples/consumer-python/consumer.py", "{bootstrap}"}
}

func goExample(t *testing.T) []string { return []string{program(t, "../../examples/consumer-go")} }

// TestExamples passes the careful example consumers, and finds the records that the careless ones lose.
func TestExamples(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, scenarios, careless string
		command                   func(*testing.T) []string
	}{
		{"go", "consumer-crash consumer-freeze consumer-sigterm", "-careless", goExample},
		{"python", "lost-replies consumer-crash", "careless", pythonExample},
		{"java", "lost-replies", "careless", javaExample},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			consumer := c.command(t)
			for i := range *runs {
				t.Run(fmt.Sprint("careful-", i+1), func(t *testing.T) {
					t.Parallel()
					passes(t, try(t, orAll(c.scenarios)+" --strict --", consumer...))
				})
			}
			out, err := command(slices.Concat([]string{"lost-replies", "--"}, consumer, []string{c.careless})...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "FAILED  no record is lost") || !strings.Contains(string(out), "Policy chaos: rule ") {
				t.Errorf("the careless one: %v\n%s", err, out)
			}
		})
	}
}
