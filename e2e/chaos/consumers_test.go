//go:build unix

package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	lost       = "failed: no record is lost"
	dropped    = "failed: no record is rejected or archived"
	duplicates = "failed: at most 0 duplicates"
	stopped    = "failed: all records are settled within 30s after the last fault: the consumer stopped"
	slow       = "failed: all records are settled within 30s after the last fault: it took"
	lateKill   = "missing, but a kill may have come between a commit and the printing"
)

// bug is a bug of ./consumer, with the scenario and the check that must find it.
type bug struct {
	name, scenario, check string
	flags                 string // of the consumer
}

const slowWithStore = "-work 75ms -store {dir}"

var bugs = []bug{
	{"none", "poison-record", "", ""},
	{"none-with-output", "produce-errors", "", "-output results"},
	{"none-with-store", "consumer-crash", "", slowWithStore},
	{"acks-first", "consumer-crash", lost, ""},
	{"trusts-failed-ack", "lost-replies", lost, ""},
	{"not-idempotent", "duplicate-delivery", duplicates, ""},
	{"skips-redeliveries", "consumer-crash", lost, ""},
	{"accepts-rest-on-sigterm", "consumer-sigterm", lost, ""},
	{"exits-on-failed-ack", "lock-expiry", stopped, ""},
	{"exits-on-poison", "poison-record", stopped, ""},
	{"rejects-poisoned-batch", "poison-record", dropped, ""},
	{"rejects-all", "lost-replies", dropped + ": 200 rejected, 0 archived", ""},
	{"releases-all", "lost-replies", lost + ": 200 lost", ""},
	{"ignores-failed-produce", "produce-errors", lost, "-output results"},
	{"stores-id-first", "consumer-crash", lost, slowWithStore},
}

// moreBugs run only with -all, because most need all 200 records at a slow pace.
var moreBugs = []bug{
	{"stores-id-before-last-step", "consumer-crash", lost, slowWithStore + " -output results"},
	{"acks-each-first", "consumer-crash", lost, "-work 20ms"},
	{"hands-to-queue", "consumer-crash", lost, "-work 20ms"},
	{"accepts-interrupted-work", "consumer-sigterm", lost, "-work 20ms"},
	// A refused fetch acquires nothing, so a lower offset is unfinished only after a Release.
	{"skips-lower-offsets", "produce-errors", lost, "-output results"},
	{"backs-off-for-good", "consumer-freeze", slow, ""},
}

// explanations has a pattern for what the output must say about a bug, so that a reader can name it. The details that
// depend on the moment of a kill are tested with fixed times, in package consumertest.
var explanations = map[string]string{
	"acks-first":              "before the consumer was killed|only after it had sent the Accept",
	"trusts-failed-ack":       "although the consumer got an error or no response",
	"not-idempotent":          "repeated its work",
	"skips-redeliveries":      "accepted on a redelivery",
	"accepts-rest-on-sigterm": "accepted during the shutdown, after SIGTERM",
	"exits-on-failed-ack":     "an error or no response for an acknowledgement",
	"exits-on-poison":         "received a poison record",
	"rejects-poisoned-batch":  "in the same batch as a poison record",
	"rejects-all":             "rejected 200 valid records",
	"releases-all":            "on the last delivery attempt",
	"ignores-failed-produce":  "for which it showed no finished work",
	"stores-id-first":         "accepted on a redelivery",
	"backs-off-for-good":      "stayed slow after the last fault",
}

func (b bug) try(t *testing.T, flags string) []result {
	if strings.Contains(b.flags, "-output") {
		flags += " --evidence-topic=results"
	}
	if strings.HasPrefix(b.flags, slowWithStore) && !*all {
		flags += fewRecords
		b.flags += " -work 150ms" // so that the delays of a busy machine are only a small part of the work
	}
	return try(t, flags+" --strict --", append([]string{program(t, "./consumer"), "-bug", b.name}, strings.Fields(b.flags)...)...)
}

// isFoundIn reports whether a result has the right verdict, and explains it.
func (b bug) isFoundIn(r result) bool {
	if b.check == "" {
		return r.OK
	}
	// Printed keys prove this loss only if the kills come in time, which a busy machine cannot promise.
	killsCameLate := slices.ContainsFunc(r.Checks, func(c check) bool { return strings.Contains(c.Found, lateKill) })
	if b.name == "stores-id-first" && killsCameLate && !*all {
		return !r.OK
	}
	return !r.OK && r.has(b.check) && r.explains(explanations[b.name])
}

// row is a line of the table in the reference.
type row struct {
	bug
	results []result     // of all scenarios
	right   atomic.Int32 // seeds with the right verdict
}

// TestPlantedBugs finds each bug in at least 9 of 10 seeds, and nothing in the same consumer without one. With -all it
// writes the table in the reference.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()
	// Evidence in a topic proves the loss even if the kills come late.
	planted := append(slices.Clone(bugs), bug{"stores-id-first", "consumer-crash", lost, slowWithStore + " -output results"})
	if *all {
		planted = slices.Concat(bugs, moreBugs)
	}
	table := make([]*row, len(planted))
	t.Cleanup(func() {
		if *all && !t.Failed() && !slices.ContainsFunc(table, func(r *row) bool { return r.results == nil }) {
			writeTable(t, table)
		}
	})
	for i, b := range planted {
		r := &row{bug: b}
		table[i] = r
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() {
				t.Logf("right in %d of %d seeds", r.right.Load(), *runs)
				if 10*int(r.right.Load()) < 9**runs {
					t.Errorf("%s lacks %q", b.scenario, b.check)
				}
			})
			verdict := t // the output of a subtest that passes is not shown
			eachSeed(t, func(t *testing.T, seed string) {
				results := b.try(t, b.scenario+seed)
				if b.check == "" {
					passes(t, results)
				}
				if b.isFoundIn(results[0]) {
					r.right.Add(1)
				} else {
					verdict.Logf("%+v\n%+v", results[0].checksNotOK(), results[0]) // a summary shows only the beginning
				}
			})
			if !*all {
				return
			}
			t.Run("all", func(t *testing.T) {
				t.Parallel()
				r.results = b.try(t, "all")
				if b.check == "" {
					passes(t, r.results)
				}
			})
		})
	}
}

func writeTable(t *testing.T, table []*row) {
	const page, begin, end = "README.md", "<!-- make chaos-bugs -->\n", "<!-- end -->\n"
	text := "| bug | also run with each seed | scenarios that are not ok |\n|---|---|---|\n"
	for _, row := range table {
		scenarios := map[string][]string{}
		for _, r := range row.results {
			if !r.OK {
				scenarios[cell(r)] = append(scenarios[cell(r)], r.Scenario)
			}
		}
		var found []string
		for _, outcome := range slices.Sorted(maps.Keys(scenarios)) {
			found = append(found, outcome+": "+strings.Join(scenarios[outcome], ", "))
		}
		repeated := row.scenario
		if right := row.right.Load(); int(right) != *runs {
			repeated += fmt.Sprintf(": right in only %d of %d", right, *runs)
		}
		bug := strings.Replace(row.name, "none-with-", "none, evidence in its ", 1)
		text += fmt.Sprintf("| %s | %s | %s |\n", bug, repeated, cmp.Or(strings.Join(found, "; "), "none"))
	}
	t.Log("\n" + text)
	if !*update {
		return
	}

	before, rest, _ := strings.Cut(string(must(os.ReadFile(page))), begin)
	_, after, _ := strings.Cut(rest, end)
	if err := os.WriteFile(page, []byte(before+begin+text+end+after), 0o644); err != nil {
		t.Error(err)
	}
}

func cell(r result) string {
	for _, c := range [][2]string{{stopped, "stopped"}, {dropped, "dropped"}, {lost, "lost"}, {duplicates, "twice"}, {slow, "slow"}} {
		if r.has(c[0]) {
			return "**" + c[1] + "**"
		}
	}
	if !r.has("failed") {
		return "not checked"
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

// atPace returns a command with which an example works on each record for the given time.
func atPace(language string, command []string, work time.Duration) []string {
	if language == "go" {
		return append(slices.Clone(command), "-work="+work.String())
	}
	return slices.Concat([]string{"env", fmt.Sprint("WORK_MS=", work.Milliseconds())}, command)
}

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
			eachSeed(t, func(t *testing.T, seed string) {
				passes(t, try(t, orAll(c.scenarios)+seed+"--strict --", atPace(c.name, consumer, *work)...))
			})
			out, err := command(slices.Concat([]string{"lost-replies", "--"}, consumer, []string{c.careless})...).CombinedOutput()
			namesFault := regexp.MustCompile(`Policy "chaos": .*(told-otherwise|no-answer)`).Match(out)
			if err == nil || !strings.Contains(string(out), "FAILED  no record is lost") || !namesFault {
				t.Errorf("the careless one: %v, want a lost record whose story names the fault\n%s", err, out)
			}
		})
	}
}

func TestExamplesSurviveAFetchError(t *testing.T) {
	t.Parallel()
	scenario, err := filepath.Abs("../../examples/damaged-segment.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for name, example := range map[string]func(*testing.T) []string{"go": goExample, "python": pythonExample, "java": javaExample} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			passes(t, try(t, "--strict", append([]string{scenario, "--"}, example(t)...)...))
		})
	}
}
