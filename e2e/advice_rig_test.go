//go:build rules

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// adviceRig has two groups with the same members and the same trouble, behind sidecars with one rules file. Only the group
// treated gets what the report advises.
type adviceRig struct {
	*rulesRig
	pods             []*gateway.Gateway
	treated, control string
	crashing         sync.Map // the groups whose members crash at each batch

	mu   sync.Mutex
	jobs []job
}

// job is what a member has done with one delivery.
type job struct {
	group    string
	record   client.Record
	produced time.Time
	ended    time.Time
	status   kgo.AckStatus
}

func newAdviceRig(t *testing.T, c *kafka.Cluster, pods int, partitions int32, settings map[string]string) *adviceRig {
	r := &adviceRig{rulesRig: &rulesRig{T: t, cluster: c, topic: strings.ReplaceAll(t.Name(), "/", "-"), file: filepath.Join(dir(t), "rules.yaml"), partitions: partitions}}
	_, err := c.CreateTopic(t.Context(), r.topic, partitions)
	noError(t, err, os.WriteFile(r.file, []byte("rules: []\n"), 0o600))
	for i := range pods {
		r.pods = append(r.pods, proxy(t, c, gateway.Options{Args: []string{"--rules", r.file}, Env: []string{fmt.Sprint("ACKPROXY_AUDIT_INSTANCE=pod-", i)}}))
	}
	r.treated, r.control = group(t, c, "treated", settings), group(t, c, "control", settings)
	return r
}

// member runs a member of each group behind a pod. work does one job.
func (r *adviceRig) member(pod int, work func(*kgo.Record) kgo.AckStatus, options ...kgo.Opt) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	r.Cleanup(func() { cancel(); running.Wait() })
	for _, group := range []string{r.treated, r.control} {
		running.Go(func() {
			for ctx.Err() == nil {
				r.consume(ctx, pod, group, work, options)
			}
		})
	}
}

// consume runs one process of a member.
func (r *adviceRig) consume(ctx context.Context, pod int, group string, work func(*kgo.Record) kgo.AckStatus, options []kgo.Opt) {
	ctx, crash := context.WithCancel(ctx)
	defer crash()
	dial := func(dialing context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(dialing, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { conn.Close() })
		}
		return conn, err
	}
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.WithContext(ctx), kgo.Dialer(dial), kgo.SeedBrokers(r.pods[pod].Bootstrap()), kgo.ConsumeTopics(r.topic),
		kgo.ShareGroup(group), kgo.FetchMaxWait(500 * time.Millisecond)}, options...)...)
	if err != nil {
		r.Error(err)
		return
	}
	defer cl.Close()
	for ctx.Err() == nil {
		records := cl.PollFetches(ctx).Records()
		if _, crashes := r.crashing.Load(group); crashes && len(records) > 0 {
			crash()
			time.Sleep(time.Second) // the restart
			return
		}
		var statuses []kgo.AckStatus
		for _, record := range records {
			if ctx.Err() != nil {
				return
			}
			statuses = append(statuses, work(record))
			r.note(job{group, client.Record{Partition: record.Partition, Offset: record.Offset}, record.Timestamp, time.Now(), statuses[len(statuses)-1]})
		}
		for i, record := range records { // after the batch, as Java and librdkafka do
			record.Ack(statuses[i])
		}
	}
}

func (r *adviceRig) note(j job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobs = append(r.jobs, j)
}

// jobsOf returns the jobs of a group for the records that were produced after a time.
func (r *adviceRig) jobsOf(group string, after time.Time) (all []job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.jobs {
		if j.group == group && j.produced.After(after) {
			all = append(all, j)
		}
	}
	return all
}

// accepted returns how many of those records a group has accepted.
func (r *adviceRig) accepted(group string, after time.Time) int {
	records := map[client.Record]bool{}
	for _, j := range r.jobsOf(group, after) {
		if j.status == kgo.AckAccept {
			records[j.record] = true
		}
	}
	return len(records)
}

func takes(d time.Duration) func(*kgo.Record) kgo.AckStatus {
	return func(*kgo.Record) kgo.AckStatus {
		time.Sleep(d)
		return kgo.AckAccept
	}
}

// warmUp streams records until both groups have accepted so many.
func (r *adviceRig) warmUp(perSecond, records int) (stop func() int) {
	stop = r.stream(perSecond)
	testkit.Within(r, 3*time.Minute, "the first work", func() bool {
		return min(r.accepted(r.treated, time.Time{}), r.accepted(r.control, time.Time{})) >= records
	})
	return stop
}

// bursts writes one batch of so many records after each interval, until stop is called.
func (r *adviceRig) bursts(records int, interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ctx.Err() == nil {
			r.produceTo(records, 0)
			select {
			case <-ctx.Done():
			case <-time.After(interval):
			}
		}
	})
	stop = func() { cancel(); writing.Wait() }
	r.Cleanup(stop)
	return stop
}

// advice returns the first command that the report has for the treated group, once a kind of finding has one, or any if that is "".
// It fails unless the command has some words.
func (r *adviceRig) advice(kind string, words ...string) (command string) {
	program, err := gateway.PlainProgram()
	noError(r, err)
	args := []string{"report", "-o", "json", "--group", r.treated, "--upstream", r.cluster.Bootstrap()}
	for _, pod := range r.pods {
		args = append(args, pod.Audit)
	}
	var report struct {
		Findings []struct{ Kind, Text, Advice, Command string }
	}
	for deadline := time.Now().Add(4 * time.Minute); command == ""; time.Sleep(5 * time.Second) {
		out, err := exec.Command(program, args...).Output()
		report.Findings = nil
		noError(r, err, json.Unmarshal(out, &report))
		first := ""
		for _, f := range report.Findings {
			first = cmp.Or(first, f.Command)
			if f.Command != "" && (kind == "" || f.Kind == kind) {
				command = first
			}
		}
		if command == "" && time.Now().After(deadline) {
			r.Fatalf("want a command, got %+v", report.Findings)
		}
	}
	for _, word := range words {
		if !strings.Contains(command, word) {
			r.Fatalf("want a command with %q, got %+v", word, report.Findings)
		}
	}
	return command
}

// follow pastes a command into a shell, with the flag that the report asks for. It returns when the pods have the rules.
func (r *adviceRig) follow(command string) time.Time {
	program, err := gateway.PlainProgram()
	noError(r, err)
	for _, pod := range r.pods { // each call after the first only waits for its pod
		shell := exec.Command("bash", "-c", `ackproxy() { "$PROGRAM" "$@"; }; `+command+` --rules "$RULES" --admin `+pod.Admin+" --force") // one pod does not know the others
		shell.Env = append(os.Environ(), "PROGRAM="+program, "RULES="+r.file)
		if out, err := shell.CombinedOutput(); err != nil {
			r.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	r.Log(command)
	return time.Now()
}

// compare fails unless a harm is far smaller in the treated group.
func (r *adviceRig) compare(harm string, measure func(group string) int) {
	treated, control := measure(r.treated), measure(r.control)
	r.Logf("%s: %d with the advice, %d without", harm, treated, control)
	if control == 0 || 2*treated > control {
		r.Errorf("%s: want at most half as much with the advice", harm)
	}
}
