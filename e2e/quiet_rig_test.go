//go:build quiet

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	quietAuditTopic = "quiet.audit"
	replacedPodsLog = "the replaced pod's log"
)

// harmlessNote matches the notes that point to dead letters, and to their replay.
var harmlessNote = regexp.MustCompile(`replayed\. The replayed copies count as new records\.$|ackproxy dlq inspect `)

// healthyRun is a group with a topic of the same name, and those who watch it.
type healthyRun struct {
	t       *testing.T
	cluster *kafka.Cluster
	name    string

	keys     atomic.Int64
	produced atomic.Int64 // the records that members must receive
	reports  atomic.Int64
	updates  atomic.Int64 // of web UIs that had the lag

	watching context.Context
	watchers sync.WaitGroup
	alarms   sync.Map // each is reported once

	settled []func() int // counts the records of each member

	mu   sync.Mutex
	logs []string
}

// startFleetUI starts "ackproxy live", and returns its address.
func startFleetUI(t *testing.T, c *kafka.Cluster) string {
	program, err := gateway.Program()
	noError(t, err)
	// A proxy creates the audit topic. Until then, the web UI would rightly warn that it cannot read it.
	proxy(t, c, gateway.Options{Args: []string{"--audit", "kafka:" + quietAuditTopic}})
	testkit.Eventually(t, "the first entry in the audit topic's index", func() bool {
		ends, err := kadm.NewClient(c.Client()).ListEndOffsets(t.Context(), quietAuditTopic+".index")
		var entries int64
		ends.Each(func(end kadm.ListedOffset) { entries += max(end.Offset, 0) })
		return err == nil && entries > 0
	})

	admin := testkit.UnusedAddress(t)
	args := []string{"live", "--admin", admin, "--from", "kafka://" + c.Bootstrap() + "/" + quietAuditTopic}
	process, err := kafka.Start(program, args, kafka.ProcessOptions{Output: t.Output()})
	noError(t, err)
	t.Cleanup(func() { noError(t, process.Stop(time.Minute)) })
	testkit.Eventually(t, "the web UI of the fleet", func() bool {
		return watchWebUI(t.Context(), admin, "", func(webUI) bool { return false }) == nil
	})
	return admin
}

func watchHealthyRun(t *testing.T, c *kafka.Cluster, fleet, name string, script func(*healthyRun)) {
	_, err := c.CreateTopic(t.Context(), name, partitions)
	noError(t, err, c.ShareGroup(t.Context(), name, nil))

	watching, stopWatching := context.WithCancel(t.Context())
	r := &healthyRun{t: t, cluster: c, name: name, watching: watching}
	defer r.watchers.Wait()
	defer stopWatching()
	r.watchPage("the web UI of the fleet", fleet)
	r.watchers.Go(func() {
		for kafka.Sleep(watching, 20*time.Second) == nil {
			r.checkReports()
		}
	})

	script(r)
	r.awaitDrain()
	stopWatching()
	r.watchers.Wait()

	last := r.checkReports()
	if len(last.Topics) != 1 || last.Topics[0].Lag == nil || r.updates.Load() == 0 {
		t.Fatalf("got the topics %+v and %d updates of web UIs, want both with a lag", last.Topics, r.updates.Load())
	}
	row := last.Topics[0]
	t.Logf("%d records, %d reports, %d updates of web UIs; at the end: %v", r.produced.Load(), r.reports.Load(),
		r.updates.Load(), row.Reasons)
	if row.Checks[findings.Succeeds] != findings.OK || row.Checks[findings.KeepsUp] != findings.OK {
		t.Errorf("at the end: got the checks %v, want succeeds and keeps_up to be ok", row.Checks)
	}
}

func (r *healthyRun) sleep(length time.Duration) { _ = kafka.Sleep(r.t.Context(), length) }

func (r *healthyRun) alarm(where, text string) {
	withoutNumbers := regexp.MustCompile(`[0-9]+`).ReplaceAllString(text, "")
	if _, known := r.alarms.LoadOrStore(where+withoutNumbers, true); !known {
		r.t.Errorf("%s: %s says: %s", time.Now().Format(time.TimeOnly), where, text)
	}
}

// healthyPod is a sidecar whose web UI is open.
type healthyPod struct {
	*gateway.Gateway
	stop func()
}

func (r *healthyRun) startPod() *healthyPod {
	r.mu.Lock()
	defer r.mu.Unlock()

	name := fmt.Sprintf("%s-%c", r.name, 'a'+len(r.logs))
	config := filepath.Join(dir(r.t), "ackproxy.yaml")
	settings := "audit: {instance: " + name + "}\npolicies: [{name: dlq, builtin: dlq, config: {create: {partitions: 1}}}]\n"
	noError(r.t, os.WriteFile(config, []byte(settings), 0o600))
	g := proxy(r.t, r.cluster, gateway.Options{Args: []string{"-c", config, "--audit", "kafka:" + quietAuditTopic}})
	r.logs = append(r.logs, g.Audit)

	closePage := r.watchPage("the web UI of "+name, g.Admin)
	return &healthyPod{Gateway: g, stop: func() {
		closePage()
		noError(r.t, g.Stop())
	}}
}

func (r *healthyRun) watchPage(where, admin string) (closePage func()) {
	ctx, closePage := context.WithCancel(r.watching)
	r.watchers.Go(func() {
		err := watchWebUI(ctx, admin, r.name, func(page webUI) bool {
			for _, note := range page.Attention {
				r.alarm(where, note.Kind+": "+note.Text)
			}
			if reason := page.Summary.Reasons[findings.Succeeds]; strings.Contains(reason, "had no delivery") {
				r.alarm(where, reason)
			}
			if page.Summary.Lag != nil {
				r.updates.Add(1)
			}
			return true
		})
		if ctx.Err() == nil {
			r.t.Errorf("%s has ended: %v", where, err)
		}
	})
	return closePage
}

// checkReports checks the reports from the files and from the audit topic, and returns the former.
func (r *healthyRun) checkReports() (fromFiles findings.Report) {
	r.mu.Lock()
	logs := slices.Clone(r.logs)
	r.mu.Unlock()
	if len(logs) == 0 {
		return fromFiles
	}

	r.checkReport("the audit topic", "--from", "kafka://"+r.cluster.Bootstrap()+"/"+quietAuditTopic)
	return r.checkReport("the files", append(logs, "--upstream", r.cluster.Bootstrap())...)
}

func (r *healthyRun) checkReport(log string, args ...string) (report findings.Report) {
	where := "the report on " + log
	out, warnings := r.ackproxy(append([]string{"report", "-o", "json", "--group", r.name}, args...)...)
	// Only time tells a member that has just joined from one that bypasses the proxies.
	waitsInVain := log == replacedPodsLog && strings.Contains(warnings, "Waiting")
	if waitsInVain || strings.Contains(strings.ToLower(warnings), "warning") {
		r.alarm(where, warnings)
	}

	var rows struct {
		Groups []struct {
			LongWait json.RawMessage `json:"long_wait"`
		}
	}
	if json.Unmarshal(out, &report) != nil || json.Unmarshal(out, &rows) != nil {
		r.t.Errorf("%s: got %s, want JSON", where, out)
	}

	r.reports.Add(1)
	for _, f := range report.Findings {
		r.alarm(where, fmt.Sprint(f.Kind, ": ", f.Text, f.Evidence))
	}
	for _, note := range slices.DeleteFunc(report.Notes, harmlessNote.MatchString) {
		r.alarm(where, note)
	}
	for _, g := range rows.Groups {
		if g.LongWait != nil {
			r.alarm(where, "a long wait: "+string(g.LongWait))
		}
	}
	return report
}

func (r *healthyRun) ackproxy(args ...string) (stdout []byte, stderr string) {
	program, err := gateway.Program()
	var warnings strings.Builder
	if err == nil {
		cmd := exec.CommandContext(r.t.Context(), program, args...)
		cmd.Stderr = &warnings
		stdout, err = cmd.Output()
	}
	if err != nil {
		r.t.Errorf("ackproxy %s: %v\n%s", args, err, &warnings)
	}
	return stdout, warnings.String()
}

// startMember starts a member with franz-go. It leaves the group when it is stopped.
func (r *healthyRun) startMember(pod *healthyPod, id string, decide func(*kgo.Record) kgo.AckStatus) (stop func()) {
	member, err := kgo.NewClient(kgo.SeedBrokers(pod.Bootstrap()), kgo.ShareGroup(r.name), kgo.ConsumeTopics(r.name),
		kgo.ClientID(id), kgo.FetchMaxWait(500*time.Millisecond))
	noError(r.t, err)

	var settled atomic.Int64
	r.settled = append(r.settled, func() int { return int(settled.Load()) })
	polling, stopPolling := context.WithCancel(r.t.Context())
	var working sync.WaitGroup
	working.Go(func() {
		defer member.Close()
		for polling.Err() == nil {
			for _, record := range member.PollFetches(polling).Records() {
				status := decide(record)
				record.Ack(status)
				if status != kgo.AckRelease {
					settled.Add(1)
				}
			}
			_ = member.FlushAcks(r.t.Context()) // the report would show a failure
		}
	})

	stop = func() {
		stopPolling()
		working.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

// startClient starts a member in a process of its own, which accepts all records.
func (r *healthyRun) startClient(pod *healthyPod, kind client.Kind) {
	member := start(r.t, client.Spec{Kind: kind, Bootstrap: pod.Bootstrap(), Topic: r.name, Group: r.name, ID: "worker",
		Mode: client.Explicit, Work: time.Millisecond, Defaults: true})
	r.settled = append(r.settled, member.Settled)
	r.produce(r.cluster.Client(), 1)
	r.awaitDrain()
}

func (r *healthyRun) awaitDrain() {
	testkit.Within(r.t, time.Minute, "the members to settle all records", func() bool {
		var sum int
		for _, settled := range r.settled {
			sum += settled()
		}
		return int64(sum) >= r.produced.Load()
	})
}
