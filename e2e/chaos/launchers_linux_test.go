package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	processFaults = "consumer-crash consumer-sigterm consumer-freeze"
	// The id of the process follows only if the consumer has not reconnected during the search for it.
	noEffect = "not checked: faults are injected: the consumer runs in "
)

// launcher is a way to start a careful example.
type launcher struct {
	language, name string
	command        func(*testing.T) []string
}

// inShell starts a consumer from a script, in which "$@" is its command.
func inShell(script string, consumer func(*testing.T) []string) func(*testing.T) []string {
	return func(t *testing.T) []string { return slices.Concat([]string{"sh", "-c", script, "sh"}, consumer(t)) }
}

var launchers = []launcher{
	{"go", "plain", goExample},
	{"go", "go-run", func(*testing.T) []string {
		return []string{"go", "run", "-buildvcs=false", "../../examples/consumer-go"}
	}},
	{"go", "script", inShell(`echo starting; "$@"; echo ended`, goExample)},
	{"go", "tee", inShell(`"$@" 2>&1 | tee /dev/null`, goExample)},
	{"go", "npm", func(t *testing.T) []string { return withNpm(t, goExample(t)[0]) }},
	{"python", "venv", pythonExample},
	{"python", "uv", withUv},
	{"python", "tee", inShell(`"$@" | tee /dev/null`, pythonExample)},
	{"java", "plain", javaExample},
	{"java", "tee", inShell(`"$@" | tee /dev/null`, javaExample)},
	{"java", "mvn-exec", func(t *testing.T) []string {
		return withMaven(t, "exec", "-Dexec.executable=java", "-Dexec.args="+strings.Join(java[1:], " ")+" -cp %classpath Consumer {bootstrap}")
	}},
	{"java", "mvn-java", func(t *testing.T) []string {
		return withMaven(t, "java", "-Dexec.mainClass=Consumer", "-Dexec.args={bootstrap}")
	}},
	{"java", "gradle", func(t *testing.T) []string { return withGradle(t, "--no-daemon", "run", "--args={bootstrap}") }},
}

func run(t *testing.T, command ...string) {
	t.Helper()
	if err := kafka.Run(t.Context(), command[0], command[1:]...); err != nil {
		t.Fatal(err)
	}
}

func withNpm(t *testing.T, consumer string) []string {
	dir := t.TempDir()
	must(0, os.WriteFile(dir+"/package.json", fmt.Appendf(nil, `{"scripts": {"start": %q}}`, consumer), 0o600))
	return []string{"npm", "--no-update-notifier", "--prefix", dir, "start", "--"}
}

func withUv(t *testing.T) []string {
	const example = "../../examples/consumer-python/"
	uv := []string{"uv", "run", "--no-project", "--with-requirements", example + "requirements.txt"}
	run(t, append(uv, "python", "-c", "import confluent_kafka")...)
	return append(uv, "--offline", example+"consumer.py", "{bootstrap}")
}

// javaProject copies the Java example, because build tools write into it.
func javaProject(t *testing.T) string {
	dir := t.TempDir()
	must(0, os.CopyFS(dir, os.DirFS("../../examples/consumer-java")))
	return dir
}

// lightJVM keeps the many starts of build tools from using all processor time.
var lightJVM = strings.Join(java[1:4], " ")

func withMaven(t *testing.T, goal string, args ...string) []string {
	const plugin = "org.codehaus.mojo:exec-maven-plugin:3.5.0:"
	mvn := []string{"env", "MAVEN_OPTS=" + lightJVM, "mvn", "-q", "-f", javaProject(t)}
	run(t, slices.Concat(mvn, []string{"compile", plugin + "exec", "-Dexec.executable=true"})...)
	return slices.Concat(mvn, []string{"--offline", plugin + goal}, args)
}

// withGradle uses a Gradle home of its own, so that it neither uses nor stops the daemons of the developer.
func withGradle(t *testing.T, args ...string) []string {
	home := filepath.Join(must(kafka.ModuleRoot()), "e2e", ".cache", "chaos", "gradle")
	gradle := []string{"env", "GRADLE_USER_HOME=" + home, "JAVA_TOOL_OPTIONS=" + lightJVM, "gradle", "-q", "-p", javaProject(t)}
	run(t, slices.Concat(gradle, []string{args[0], "installDist"})...)
	if args[0] == "--daemon" {
		t.Cleanup(func() { must(0, exec.Command(gradle[0], append(gradle[1:], "--stop")...).Run()) })
	}
	return slices.Concat(gradle, []string{"--offline"}, args)
}

// TestLaunchers passes the careful examples, quick and slow, however they are started. Without -tools, it tries only the
// quick Go example in a pipe.
func TestLaunchers(t *testing.T) {
	t.Parallel()
	for _, l := range launchers {
		paces := []time.Duration{0, 200 * time.Millisecond}
		if !*tools {
			if l.language != "go" || l.name != "tee" {
				continue
			}
			paces = paces[:1]
		}
		t.Run(l.language+"-"+l.name, func(t *testing.T) {
			t.Parallel()
			command := l.command(t)
			for _, pace := range paces {
				t.Run(pace.String(), func(t *testing.T) {
					t.Parallel()
					eachSeed(t, func(t *testing.T, seed string) {
						results := try(t, processFaults+seed+"--strict --", atPace(l.language, command, pace)...)
						if l.name == "mvn-java" {
							results = slices.DeleteFunc(results, garbledByMaven)
						}
						passes(t, results)
					})
				})
			}
		})
	}
}

// garbledByMaven reports whether a result is "not checked" only because Maven has written into a line of the consumer, with
// which it shares its process.
func garbledByMaven(r result) bool {
	garbled := false
	for _, c := range r.Checks {
		if c.Status == "not checked" && strings.Contains(c.Found, "can garble a line at SIGTERM") {
			garbled = true
		} else if c.Status != "ok" {
			return false
		}
	}
	return garbled
}

// TestWrappers starts consumers under wrappers that hold their output back, outlive them, or do the work themselves.
func TestWrappers(t *testing.T) {
	t.Parallel()
	const holdsOutput = `keys=$("$0" $1); echo "$keys"` // like a build tool, it passes the output on only if it lives
	twoKills := scenarioFile(t, "process: [{name: a, after: acknowledgement, times: 2}]")
	for name, c := range map[string]struct{ flags, script, arg, check string }{
		"held output, kill":    {"consumer-crash", holdsOutput, "", ""},
		"held output, SIGTERM": {"consumer-sigterm" + fewRecords, holdsOutput, "-work=50ms", ""},
		"tee, SIGTERM":         {"consumer-sigterm" + fewRecords, `"$0" $1 | tee /dev/null`, "-work=50ms", ""},
		"tee, a bug":           {"consumer-crash", `"$0" $1 | tee /dev/null`, "-bug=acks-first", lost},
		"buffering filter":     {"consumer-crash", `"$0" | grep record`, "", ""},
		"in the background":    {"poison-record", `"$0" -work 1s &`, "", stopped + ": exit status 0. Its command has left"},
		"restarting wrapper":   {twoKills, `trap exit TERM; while :; do "$0"; done`, "", ""},
		// The worker waits for the end of its input, so that it has work left at each kill, however late that comes.
		"worker in a pipe": {twoKills + fewRecords, `"$0" | (while read key; do keys="$keys $key"; done; sleep 0.2; printf '%s\n' $keys)`, "",
			"not checked: no record is lost: sh reads the consumer's output"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := try(t, c.flags+" --strict --", "sh", "-c", c.script, program(t, "./consumer"), c.arg)[0]
			if r.OK != (c.check == "") || !r.has(c.check) {
				t.Errorf("%+v", r)
			}
		})
	}
}

// TestDaemon lets a process that is running already start the consumer, as Gradle's daemon does. No signal reaches that
// consumer, so one that acknowledges first must not pass.
func TestDaemon(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, r result) {
		if r.OK || !r.has(noEffect) || !r.has("not checked: no record is lost") || r.has("failed") {
			t.Errorf("%+v", r)
		}
	}
	for scenario := range strings.FieldsSeq(processFaults) {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			run(t, "mkfifo", dir+"/address", dir+"/output")
			daemon := exec.Command("sh", "-c", `read address <"$1/address"; KAFKA_BOOTSTRAP_SERVERS=$address exec "$0" -bug acks-first >"$1/output"`,
				program(t, "./consumer"), dir)
			must(0, daemon.Start())
			defer func() { _, _ = daemon.Process.Kill(), daemon.Wait() }()
			check(t, try(t, scenario+" --strict --", "sh", "-c", `echo {bootstrap} >"$0/address"; cat "$0/output"`, dir)[0])
			if !alive(fmt.Sprint(daemon.Process.Pid)) {
				t.Error("the test has ended a process that it has not started")
			}
		})
	}
	if *tools {
		t.Run("gradle", func(t *testing.T) {
			t.Parallel()
			command := withGradle(t, "--daemon", "run", "--args={bootstrap} careless")
			for seed := range *runs { // one after the other, because a busy daemon makes Gradle start another one
				testkit.Within(t, 2*time.Minute, "an idle daemon", func() bool {
					status, _ := exec.Command(command[0], append(slices.Clone(command[1:4]), "--status")...).Output()
					return strings.Contains(string(status), "IDLE")
				})
				check(t, try(t, fmt.Sprint("consumer-crash --strict --seed=", seed+1, " --"), command...)[0])
			}
		})
	}
}
