//go:build rules

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A member that got all these jobs at once would need two lock durations.
const (
	slowJobs    = 60
	slowJobTime = time.Second
	slowLockMS  = "30000"
)

// TestRedrivePaceOfSlowWorkers has one member with its library's defaults. It repeats no job, unless --rate turns pacing off.
func TestRedrivePaceOfSlowWorkers(t *testing.T) {
	c := sharedCluster(t, threeBrokers)
	cases := map[string]func(*testing.T){}
	for _, kind := range []client.Kind{client.Java, client.Python} {
		for _, runs := range []int{1, 8} {
			cases[fmt.Sprint(kind, "-", runs, "-runs")] = func(t *testing.T) { newRedriveRig(t, c).replayToSlowWorker(kind, runs) }
		}
		cases[fmt.Sprint(kind, "-unpaced")] = func(t *testing.T) { newRedriveRig(t, c).floodSlowWorker(kind) }
	}
	sideBySide(t, cases)
}

func (r *redriveRig) slowWorker(kind client.Kind, bootstrap, lockMS string) client.Spec {
	return client.Spec{
		Kind: kind, ID: "worker", Bootstrap: bootstrap, Topic: r.topic,
		Group: group(r.T, r.cluster, "g", map[string]string{"share.record.lock.duration.ms": lockMS}),
		Mode:  client.Explicit, Defaults: true, MaxPoll: 500, Work: slowJobTime,
	}
}

// startAssigned returns once the member has its partitions, so that a redrive finds a running group.
func (r *redriveRig) startAssigned(spec client.Spec) *client.Client {
	member := start(r.T, spec)
	testkit.Within(r.T, 3*time.Minute, "an assignment", func() bool {
		request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{spec.Group}}
		response, err := request.RequestWith(r.ctx, r.cluster.Client())
		if err != nil || len(response.Groups[0].Members) == 0 {
			return false
		}
		return len(response.Groups[0].Members[0].Assignment.TopicPartitions) > 0
	})
	return member
}

func (r *redriveRig) failJobsOf(group string, count int) (dlq string) {
	dlq = r.createDLQ("jobs")
	r.failJobs(dlq, group, count)
	return dlq
}

// checkNoRepeats waits for the brokers' confirmations, since a late acknowledgement fails only there.
func (r *redriveRig) checkNoRepeats(member *client.Client) {
	jobs := len(r.checkLog())
	testkit.Within(r.T, 5*time.Minute, "all jobs to be accepted", func() bool {
		return member.Settled() >= jobs || countRepeats(member) > 0
	})
	if repeats := countRepeats(member); repeats > 0 {
		r.Errorf("the worker has repeated %d jobs, want none", repeats)
	}
}

func (r *redriveRig) replayToSlowWorker(kind client.Kind, overlappingRuns int) {
	worker := r.startAssigned(r.slowWorker(kind, r.brokers, slowLockMS))
	dlq := r.failJobsOf(worker.Group, slowJobs)

	began := time.Now()
	var runs []redriveRun
	for range overlappingRuns {
		runs = append(runs, r.startRedrive(dlq))
	}
	for _, run := range runs {
		if output := r.awaitSuccess(run); strings.Contains(output, "fit_lock") {
			r.Errorf("the redrive asks for a rule:\n%s", output)
		}
	}
	r.checkNoRepeats(worker)
	r.Logf("jobs=%d repeated=%d accepted_after=%v", slowJobs, countRepeats(worker), time.Since(began).Round(time.Second))
}

// floodSlowWorker is the control: without it, the other cases might pass with any pace.
func (r *redriveRig) floodSlowWorker(kind client.Kind) {
	worker := r.startAssigned(r.slowWorker(kind, r.brokers, slowLockMS))
	r.awaitSuccess(r.startRedrive(r.failJobsOf(worker.Group, 3*slowJobs), "--rate", "100000"))
	testkit.Within(r.T, 5*time.Minute, "an expired lock", func() bool {
		for _, event := range worker.Events() {
			if event.DeliveryCount > 1 || (event.Event == "result" && event.Error != nil) {
				return true
			}
		}
		return false
	})
}

// TestRedrivePaceOfIdleGroups has groups that cannot set a pace. They get all records, and the command that the redrive
// prints keeps their worker from repeating jobs.
func TestRedrivePaceOfIdleGroups(t *testing.T) {
	const lockMS = "10000" // a redrive waits two lock durations for a paused group
	c := sharedCluster(t, threeBrokers)
	sideBySide(t, map[string]func(*testing.T){
		"stopped": func(t *testing.T) {
			r := newRedriveRig(t, c)
			sidecar := r.startProxyWithRules()
			worker := r.slowWorker(client.Java, sidecar.Bootstrap(), lockMS)

			r.replayAndPaste(sidecar, worker.Group, "has no running consumer")
			r.checkNoRepeats(start(t, worker))
		},
		"paused": func(t *testing.T) {
			r := newRedriveRig(t, c)
			sidecar := r.startProxyWithRules()
			worker := r.startAssigned(r.slowWorker(client.Java, sidecar.Bootstrap(), lockMS))
			r.commandAt(sidecar, "ackproxy pause "+worker.Group+" --force")

			r.replayAndPaste(sidecar, worker.Group, "is paused")
			r.commandAt(sidecar, "ackproxy resume "+worker.Group+" --no-ease") // easing would do the rule's work
			r.checkNoRepeats(worker)
		},
	})
}

func (r *redriveRig) startProxyWithRules() *gateway.Gateway {
	rules := filepath.Join(dir(r), "rules.yaml")
	noError(r, os.WriteFile(rules, []byte("rules: []\n"), 0o600))
	return proxy(r.T, r.cluster, gateway.Options{Program: r.program, Args: []string{"--rules", rules}})
}

// commandAt names the proxy, because other tests' proxies run on this machine too.
func (r *redriveRig) commandAt(sidecar *gateway.Gateway, line string) {
	r.Helper()
	script := `ackproxy() { "$0" "$@" --admin ` + sidecar.Admin + "; }; " + line
	if output, err := exec.CommandContext(r.ctx, "bash", "-c", script, r.program).CombinedOutput(); err != nil {
		r.Fatalf("%s: %v\n%s", line, err, output)
	}
}

func (r *redriveRig) replayAndPaste(sidecar *gateway.Gateway, group, cause string) {
	output := r.awaitSuccess(r.startRedrive(r.failJobsOf(group, slowJobs)))
	r.Log(output)
	command := suggestedLine.FindStringSubmatch(output)
	if command == nil || !strings.Contains(command[1], "fit_lock") || !strings.Contains(output, cause) {
		r.Fatalf("want a command with fit_lock, because the group %s", cause)
	}
	r.commandAt(sidecar, command[1])
}

// TestRedrivePaceOfFastWorkers logs what pacing costs. $E2E_OLD_ACKPROXY names an earlier release to compare with.
func TestRedrivePaceOfFastWorkers(t *testing.T) {
	c := sharedCluster(t, threeBrokers)
	for _, kind := range []client.Kind{client.Java, client.Python} {
		t.Run(string(kind)+"-paced", func(t *testing.T) { newRedriveRig(t, c).replayToFastWorker(kind) })
		t.Run(string(kind)+"-rate", func(t *testing.T) { newRedriveRig(t, c).replayToFastWorker(kind, "--rate", "100000") })
	}
	if old := os.Getenv("E2E_OLD_ACKPROXY"); old != "" {
		t.Run("java-old", func(t *testing.T) { // its transaction markers can stall librdkafka
			r := newRedriveRig(t, c)
			r.program = old
			r.replayToFastWorker(client.Java)
		})
	}
}

func (r *redriveRig) replayToFastWorker(kind client.Kind, flags ...string) {
	const jobs = 3000
	worker := r.startAssigned(client.Spec{
		Kind: kind, ID: "worker", Bootstrap: r.brokers, Topic: r.topic, Group: group(r.T, r.cluster, "g", nil),
		Mode: client.Implicit, Defaults: true, MaxPoll: 500,
	})
	dlq := r.failJobsOf(worker.Group, jobs)

	began := time.Now()
	if output := r.awaitSuccess(r.startRedrive(dlq, flags...)); strings.Contains(output, "all at once") {
		r.Errorf("the redrive has given up its pace:\n%s", output)
	}
	sent := time.Since(began)
	testkit.Within(r.T, 5*time.Minute, "all jobs to be accepted", func() bool { return worker.Settled() >= jobs })
	r.Logf("jobs=%d sent_after=%.1fs accepted_after=%.1fs", jobs, sent.Seconds(), time.Since(began).Seconds())
}
