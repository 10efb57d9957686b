package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// exampleChange edits a copy of an example. Its tests must then print want.
type exampleChange struct{ name, file, old, new, want string }

const (
	javaConsumer = "src/main/java/Consumer.java"
	javaTest     = "src/test/java/AcknowledgementTest.java"
	springTest   = "src/test/java/BillingTest.java"
)

var exampleChanges = map[string][]exampleChange{
	"python": {
		{name: "careful", want: `2 passed`},
		{"repeats", "consumer.py", "done.add(m.key())", "pass", `(?s)\['order-1', 'order-1'\].*FAILED \S+\[request\].*1 failed, 1 passed`},
		{"loses", "consumer.py", "if careless:", "if True:", `(?s)assert \[\] ==.*FAILED \S+\[response\].*1 failed, 1 passed`},
		{"no-fault", "test_acknowledgement.py", "ackproxy.fail_next", "# ", `(?s)nothing is armed.*2 errors`},
	},
	"python-shared": {
		{name: "careful", want: `2 passed`},
		{"second-has-no-fault", "test_shared.py", "ackproxy.fail_next", `phase == "response" or ackproxy.fail_next`, `(?s)nothing is armed in this test.*1 error`},
	},
	"spring": {
		{name: "careful", want: `Tests run: 2, Failures: 0, Errors: 0, Skipped: 0`},
		{"second-has-no-fault", springTest, "ackproxy.failNext", `if (phase.equals("request")) ackproxy.failNext`,
			`(?s)nothing is armed in this test.*Tests run: 2, Failures: 1, Errors: 0`},
	},
	"java": {
		{name: "careful", want: `Tests run: 2, Failures: 0, Errors: 0, Skipped: 0`},
		{"repeats", javaConsumer, "done.add(r.key())", "true", `(?s)but was: <\[order-1, order-1\]>.*Tests run: 2, Failures: 1, Errors: 0`},
		{"loses", javaConsumer, "if (careless)", "if (true)", `(?s)but was: <\[\]>.*Tests run: 2, Failures: 1, Errors: 0`},
		{"no-fault", javaTest, "ackproxy.failNext", "// ", `(?s)nothing is armed.*Tests run: 2, Failures: 2, Errors: 0`},
	},
}

// TestChaosServeExamples runs the examples for pytest, JUnit and Spring. Tests that share no proxy run at once.
// Without E2E_ALL_EXAMPLES, it plants bugs only in Python, and leaves out Kafka, whose locks last 30 s.
func TestChaosServeExamples(t *testing.T) {
	testenv.BeforeRelease(t, "Python and Maven")
	testenv.Needs(t, "Python and Maven")
	all := os.Getenv("E2E_ALL_EXAMPLES") != ""
	brokers := map[string]string{"embedded": ""}
	if all {
		brokers["kafka"] = sharedCluster(t, oneBroker).Bootstrap()
	} else {
		t.Parallel()
	}
	program, err := gateway.Program()
	noError(t, err)
	bin := t.TempDir()
	noError(t, os.Symlink(program, filepath.Join(bin, "ackproxy")))
	venv, err := kafka.Venv(t.Context(), "../examples/consumer-python/requirements-test.txt")
	noError(t, err)
	const parallel = "-Djunit.jupiter.execution.parallel."
	commands := map[string][]string{
		"python":        {venv + "/bin/python", "-m", "pytest", "-n", "2", "test_acknowledgement.py"},
		"python-shared": {venv + "/bin/python", "-m", "pytest", "test_shared.py"},
		"spring":        {"mvn", "-B", "-ntp", "test"},
		"java": {"mvn", "-B", "-ntp", "test", "-Dtest=AcknowledgementTest", "-DforkCount=0", parallel + "enabled=true",
			parallel + "mode.default=concurrent", parallel + "config.strategy=fixed", parallel + "config.fixed.parallelism=2"},
	}
	var maven sync.Mutex // two runs may download the same files
	for language, changes := range exampleChanges {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			usesMaven := commands[language][0] == "mvn"
			if usesMaven {
				maven.Lock()
				defer maven.Unlock()
			}
			example := "../examples/consumer-" + strings.TrimSuffix(language, "-shared")
			for broker, upstream := range brokers {
				for _, c := range changes {
					if !all && usesMaven && c.file != "" {
						continue
					}
					t.Run(broker+"-"+c.name, func(t *testing.T) {
						cmd := exec.CommandContext(t.Context(), commands[language][0], commands[language][1:]...)
						cmd.Dir = c.copyOf(t, example)
						cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "KAFKA_UPSTREAM="+upstream, "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
						out, err := cmd.CombinedOutput()
						if (err == nil) != (c.file == "") || !regexp.MustCompile(c.want).Match(out) {
							t.Errorf("%v, want %s in\n%s", err, c.want, out)
						}
					})
				}
			}
		})
	}
}

func (c exampleChange) copyOf(t *testing.T, example string) string {
	dir := filepath.Join(t.TempDir(), "example")
	noError(t, os.CopyFS(dir, os.DirFS(example)))
	const extension = "consumer-java/src/test/java" // the Spring example finds it beside its own directory
	noError(t, os.CopyFS(filepath.Join(dir, "..", extension), os.DirFS("../examples/"+extension)))
	noError(t, os.RemoveAll(filepath.Join(dir, "target")))
	if c.file != "" {
		file := filepath.Join(dir, c.file)
		text, err := os.ReadFile(file)
		noError(t, err)
		noError(t, os.WriteFile(file, []byte(strings.Replace(string(text), c.old, c.new, 1)), 0o600))
	}
	return dir
}
