//go:build unix

package chaos

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestLogging: output that does not show work gives neither ok nor a failure, and the remedy gives the right verdict.
func TestLogging(t *testing.T) {
	t.Parallel()
	const unsure, pattern = "not checked: no record is lost: ", " --evidence-pattern processed"
	oneKill := scenarioFile(t, "process: [{name: a, after: acknowledgement, nth: 2}]")
	for name, c := range map[string]struct{ flags, consumer, check string }{
		"twice, a bug":             {oneKill, "-log twice -bug acks-first", unsure + "standard output names"},
		"twice, careful":           {"duplicate-delivery", "-log twice", "not checked: at most 0 duplicates: standard output names"},
		"twice, a bug, selected":   {oneKill + pattern, "-log twice -bug acks-first", lost},
		"twice, careful, selected": {"duplicate-delivery" + pattern, "-log twice", ""},
		"two streams, a bug":       {oneKill, "-log split -bug acks-first", unsure + "standard error names"},
		"skips, a bug":             {"lost-replies", "-log skips -bug trusts-failed-ack", unsure + "lines such as"},
		"skips, a steady bug":      {"poison-record", "-log skips -bug swallows-errors", unsure + "lines such as"},
		"silence, a steady bug":    {"poison-record", "-log colours -bug swallows-errors", lost + ": 2 lost"},
		"skips, careful":           {"duplicate-delivery", "-log skips", "not checked: at most 0 duplicates: lines such as"},
		"colours, careful":         {"duplicate-delivery" + fewRecords, "-log colours", ""},
		"colours, a bug":           {"duplicate-delivery", "-log colours -bug not-idempotent", duplicates},
		"standard error, selected": {oneKill + pattern, "-log stderr", ""},
		"buffered":                 {oneKill, "-log buffered", unsure + "the keys of"},
		"sampled":                  {"poison-record", "-log sampled", unsure + "the keys of 90 records are missing, but 90 are missing without faults"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := try(t, c.flags+" --strict --", append([]string{program(t, "./consumer")}, strings.Fields(c.consumer)...)...)[0]
			if r.OK != (c.check == "") || !r.has(c.check) || r.has("failed") != strings.HasPrefix(c.check, "failed") {
				t.Errorf("%+v", r)
			}
		})
	}
}

// TestSteadyLoss: a consumer that loses records without any fault fails, although its evidence is never complete.
func TestSteadyLoss(t *testing.T) {
	t.Parallel()
	if r := try(t, "poison-record --", "sh", "-c", `"$0" | grep --line-buffered -v '7$'`, program(t, "./consumer"))[0]; !r.has(lost + ": 20 lost") {
		t.Errorf("%+v", r)
	}
}

// TestRecoveryDeadline: the backlog takes longer than the deadline. Only a consumer that the fault has slowed down fails.
func TestRecoveryDeadline(t *testing.T) {
	t.Parallel()
	const scenario = "rules: [{name: a, match: {acknowledgements: some}, when: {nth: %d}, phase: response, do: {error: INVALID_RECORD_STATE}}]\n" +
		"traffic: {records: %d}\nexpect: {recovered: 4s}"
	for name, c := range map[string]struct {
		nth, records int
		arg, status  string
	}{
		"slow":     {2, 40, "-work=200ms", "ok"},
		"crawling": {12, 120, "-bug=backs-off-for-good", "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := try(t, "--strict", scenarioFile(t, fmt.Sprintf(scenario, c.nth, c.records)), "--", program(t, "./consumer"), c.arg)[0]
			if r.OK != (c.status == "ok") || !r.has(c.status+": all records are settled within 4s after the last fault: it took") {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestCompression(t *testing.T) {
	t.Parallel()
	consumer := []string{"--", program(t, "./consumer"), "-no-codecs"}
	passes(t, try(t, "poison-record --strict", consumer...))
	if r := try(t, "poison-record --compression snappy", consumer...)[0]; !r.has(stopped) {
		t.Errorf("%+v", r)
	}
}

// TestPorts finds the ports of the broker and of the proxies in the arguments of the commands.
func TestPorts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	passes(t, try(t, "poison-record --strict --members 2 --ports 21000-21999 --setup-command", "echo {bootstrap} >>"+dir+"/addresses",
		"--", "sh", "-c", `echo {bootstrap} >>"$1/addresses"; exec "$0"`, program(t, "./consumer"), dir))
	addresses := strings.Fields(string(must(os.ReadFile(dir + "/addresses"))))
	inRange := regexp.MustCompile(`^127\.0\.0\.1:21\d\d\d$`)
	for _, address := range addresses {
		if !inRange.MatchString(address) || len(addresses) != 3 {
			t.Errorf("%v", addresses)
		}
	}
}
