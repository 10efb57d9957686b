package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	pauseAll   = `rules: [{name: pause, match: {group: "*", type: fetch}, do: {pause: true}}]`
	takeAllOut = `rules: [{name: all-out, match: {group: "*", type: fetch, member: "*"}, do: {pause: true}}]`
)

// After a pause, slow start applies. A restart in a pause skips no waiting record. A pause names the partitions without
// a stored start offset, no ok hides the records that arrive there in a restart, and the manual's reset brings them back.
// Removing a member from its group loses no record. A member
// stays out while it holds records, and one that never rejoins is named. make rules measures slow start, fit_lock,
// quotas and rates on three brokers.
func TestEdgesOfAPause(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	sideBySide(t, map[string]func(*testing.T){
		"easing":       func(t *testing.T) { easing(t, c) },
		"saved":        func(t *testing.T) { restartInPause(t, c) },
		"unstored":     func(t *testing.T) { skipInRestart(t, c) },
		"out-unstored": func(t *testing.T) { takeOutWithoutPositions(t, c) },
		"holds":        func(t *testing.T) { staysOutWhileItHolds(t, c) },
		"not-rejoined": func(t *testing.T) { neverRejoins(t, c) },
	})
}

// limits returns the lines of a kind about the limits of a group that have a reason.
func (r *rulesRig) limits(kind, reason, group string) []*event.Event {
	return r.lines(func(e *event.Event) bool {
		return e.Control != nil && e.Control.Kind == kind && e.Control.Reason == reason && e.Control.Limit.Group == group
	})
}

func (r *rulesRig) awaitLimit(kind, reason, group string) {
	testkit.Within(r, 3*time.Minute, "the line "+kind+" with the reason "+reason+" for "+group, func() bool { return len(r.limits(kind, reason, group)) > 0 })
}

func (r *rulesRig) awaitLog(text string) {
	testkit.Eventually(r, "the log to say "+text, func() bool { return strings.Contains(r.proxy.Logs(1000), text) })
}

// produceTo writes one batch to each of some partitions.
func (r *rulesRig) produceTo(records int, partitions ...int32) {
	cl := r.producer(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
	for _, p := range partitions {
		for range records {
			cl.Produce(r.Context(), &kgo.Record{Partition: p, Value: []byte("job")}, func(_ *kgo.Record, err error) {
				if err != nil {
					r.Error(err)
				}
			})
		}
	}
	noError(r, cl.Flush(r.Context()))
}

func (r *rulesRig) awaitAccepted(m *client.Client, records int) {
	testkit.Within(r, 3*time.Minute, "all records for "+m.Group, func() bool { return len(acceptances(m)) >= records })
}

func (r *rulesRig) awaitMembers(group string, members int) {
	testkit.Within(r, 2*time.Minute, "the members of "+group, func() bool { return r.members(group) == members })
}

// After a pause, a member begins with one record, and the easing ends by itself. With ease: false, it gets the whole backlog.
func easing(t *testing.T, c *kafka.Cluster) {
	const records = 200
	r := newRulesRig(t, c, `rules:
- {name: pause, match: {group: "*-eased", type: fetch}, do: {pause: true}}
- {name: bulk, match: {group: "*-bulk", type: fetch}, do: {pause: true, ease: false}}`, false)
	eased := start(t, r.worker(client.Python, group(t, c, "eased", map[string]string{"share.record.lock.duration.ms": "8000"}), 0))
	bulk := start(t, r.worker(client.Kgo, group(t, c, "bulk", nil), 0))
	r.awaitLimit(event.KindLimited, event.ReasonRule, eased.Group)
	r.awaitLimit(event.KindLimited, event.ReasonRule, bulk.Group)
	r.produceTo(records, 0)
	r.setRules("rules: []")
	r.awaitAccepted(eased, records)
	r.awaitAccepted(bulk, records)
	r.awaitLimit(event.KindLimitEnded, event.ReasonEasing, eased.Group)
	var sizes []event.Offset
	for _, e := range r.deliveries(eased.Group) {
		sizes = append(sizes, e.Lease.Records)
		if n := len(sizes) - 1; n == 0 && sizes[0] != 1 || n > 0 && sizes[n] > 2*slices.Max(sizes[:n]) {
			t.Fatalf("the eased member gets batches of %v, want 1, and then at most twice the largest", sizes)
		}
	}
	if got := r.deliveries(bulk.Group); len(got) != 1 || len(r.limits(event.KindLimited, event.ReasonEasing, bulk.Group)) > 0 {
		t.Errorf("with ease: false, the backlog comes in %d batches, want one, and no easing", len(got))
	}
}

// latestGroup starts a member of a group that begins at the latest offset, in three partitions. Only the first has a stored position.
// All have older records, and the second has five.
func (r *rulesRig) latestGroup() (m *client.Client, accepted int) {
	r.produceTo(5, 1)
	r.produceTo(1, 0, 2)
	g := group(r.T, r.cluster, "g", map[string]string{"share.auto.offset.reset": "latest"})
	m = start(r.T, r.worker(client.Kgo, g, 0))
	r.awaitStartOffsets(g)
	r.produceTo(1, 0)
	r.awaitAccepted(m, 1)
	testkit.Eventually(r, "a stored position", func() bool {
		all, _ := r.cluster.Admin().DescribeShareGroupOffsets(r.Context(), g)
		first, named := all[g].Offsets[r.topic][0]
		return named && first.StartOffset >= 0
	})
	return m, 1
}

func (r *rulesRig) accounted(group string, args ...string) (findings.CheckResult, string) {
	var report findings.Report
	noError(r, json.Unmarshal(r.read(append([]string{"report", "-o", "json", "--group", group}, args...)...), &report))
	return report.Topics[0].Checks[findings.Accounted], report.Topics[0].Reasons[findings.Accounted]
}

func (r *rulesRig) status() []byte {
	program, err := gateway.PlainProgram()
	noError(r, err)
	status, _ := exec.Command(program, "status", "--admin", r.proxy.Admin).Output()
	return status
}

// Records wait in a pause, also in two partitions without a stored start offset. Then the member and the proxy restart.
func restartInPause(t *testing.T, c *kafka.Cluster) {
	r := newWideRulesRig(t, c, "rules: []", false, 3)
	first, before := r.latestGroup()
	g := first.Group
	r.setRules(pauseAll)
	r.awaitPausedRounds(1) // a fetch from before the rule would bring records
	warns := func() bool { return strings.Contains(string(r.status()), "saved start offset") }
	testkit.Eventually(t, "a warning of unsaved start offsets", warns)

	r.produceTo(10, 0, 1, 2)
	testkit.Eventually(t, "the end of the warning", func() bool { return !warns() })
	r.stopWithoutErrors(first)
	if got := len(acks(time.Time{}, first)) - before; got != 0 {
		t.Errorf("%d records were delivered in the pause, want none", got)
	}

	noError(t, r.proxy.Stop(), r.proxy.Restart(t.Context()))
	second := start(t, r.worker(client.Kgo, g, 1))
	r.awaitMembers(g, 1)
	r.setRules("rules: []")
	r.awaitAccepted(second, 30)
	r.awaitSettled(g)
	r.stopWithoutErrors(second)

	var repeated []string
	for _, e := range acks(time.Time{}, second) {
		if e.DeliveryCount > 1 {
			repeated = append(repeated, fmt.Sprintf("%d/%d:%d", e.Partition, e.Offset, e.DeliveryCount))
		}
	}
	slices.Sort(repeated)
	if want := []string{"1/5:2", "2/1:2"}; !slices.Equal(repeated, want) {
		t.Errorf("got the later delivery attempts %v, want %v: only the first record of each unsaved partition", repeated, want)
	}

	noError(t, r.proxy.Stop())
	if result, reason := r.accounted(g, "--upstream", c.Bootstrap()); result != findings.OK {
		t.Errorf("accounted is %s, want ok: %s", result, reason)
	}
	for _, f := range r.report(g).Findings {
		if f.Kind != findings.Limited {
			t.Errorf("got the finding %+v, want only the pause and its slow start", f)
		}
	}
	story := strings.Join(strings.Fields(string(r.read("explain", r.topic+"/1/5"))), " ")
	if strings.Contains(story, "Missing") || !strings.Contains(story, "start offset") {
		t.Errorf("explain does not give the reason for the first delivery attempt:\n%s", story)
	}
}

// Records arrive in two idle partitions while the member of a paused group restarts. Nothing can have saved their start offsets.
func skipInRestart(t *testing.T, c *kafka.Cluster) {
	r := newWideRulesRig(t, c, "rules: []", false, 3)
	first, _ := r.latestGroup()
	g, unstored := first.Group, r.topic+":1,2"
	r.setRules(pauseAll)
	r.awaitPausedRounds(1) // a fetch from before the rule would bring records
	r.awaitLog(`"partitions":"` + unstored + `"`)
	testkit.EventuallyAll(t, func(a *testkit.Attempt) {
		for name, text := range map[string][]byte{"status": r.status(), "report": r.read("report")} {
			words := strings.Join(strings.Fields(string(text)), " ")
			if !strings.Contains(words, "no saved start offset in "+unstored) || !strings.Contains(words, "earliest") {
				a.Errorf("%s does not name the partitions and the remedy:\n%s", name, text)
			}
		}
	})

	noError(t, first.Stop())
	r.produceTo(10, 0, 1, 2)
	second := start(t, r.worker(client.Kgo, g, 1))
	r.awaitMembers(g, 1)
	r.setRules("rules: []")
	r.awaitAccepted(second, 10)
	r.produceTo(1, 1) // from here on, the brokers no longer tell that the position was not stored
	r.awaitAccepted(second, 11)
	upstream := []string{"--upstream", c.Bootstrap()}
	var reason string
	testkit.EventuallyAll(t, func(a *testkit.Attempt) {
		var answer findings.CheckResult
		answer, reason = r.accounted(g, upstream...)
		alone, _ := r.accounted(g)
		if answer == findings.OK || alone == findings.OK {
			t.Fatalf("accounted is %s with the brokers, and %s without; want no ok for a group that has skipped records: %s", answer, alone, reason)
		}
		if !strings.Contains(reason, "started after 10 undelivered offsets in "+r.topic+":1,") ||
			!strings.Contains(reason, "arrived in "+r.topic+":2,") {
			a.Errorf("the reason does not name the two partitions: %s", reason)
		}
	})
	if testenv.Quick() { // Kafka's tool is another download
		return
	}

	since := regexp.MustCompile(`partitions to (\S+Z)`).FindStringSubmatch(reason)[1]
	r.setRules(takeAllOut)
	r.awaitMembers(g, 0)
	r.runFromManual(g, "--topic orders:1,2", since)
	r.setRules("rules: []")
	r.awaitAccepted(second, 31)
	if strings.Contains(r.proxy.Logs(1000), "the reset may have had no effect") {
		t.Error("the log doubts a reset that has worked")
	}
	if old := slices.ContainsFunc(acks(time.Time{}, second), func(e client.Event) bool { return e.Partition == 1 && e.Offset < 5 }); old {
		t.Error("the reset has brought records from before the group, want only the skipped ones")
	}
	testkit.EventuallyAll(t, func(a *testkit.Attempt) {
		if _, reason := r.accounted(g, upstream...); strings.Contains(reason, "saved start offset") {
			a.Errorf("after the reset, the reason is still: %s", reason)
		}
	})
}

// runFromManual runs the documented command that has some words, for a group and a time, and returns what it prints.
func (r *rulesRig) runFromManual(group, words, at string) string {
	guide, err := os.ReadFile("../docs/pause.md")
	noError(r, err)
	reference, err := os.ReadFile("../docs/reference/flow-control.md")
	noError(r, err)
	page := slices.Concat(guide, reference)
	line := regexp.MustCompile(`kafka-share-groups\.sh (.*` + words + `.*)`).FindSubmatch(page)
	if line == nil {
		r.Fatalf("the manual has no command with %q", words)
	}
	command := regexp.MustCompile(`2027\S+`).ReplaceAllString(string(line[1]), at)
	command = strings.NewReplacer("localhost:9092", r.cluster.Bootstrap(), "payouts", group, "orders", r.topic).Replace(command)
	if strings.Contains(command, "--dry-run") {
		r.runShareGroupsTool(command)
	}
	return r.runShareGroupsTool(strings.Replace(command, "--dry-run", "--execute", 1))
}

func (r *rulesRig) runShareGroupsTool(command string) string {
	tool, err := kafka.ShareGroupsTool(r.Context(), strings.Fields(command)...)
	noError(r, err)
	out, err := tool.CombinedOutput()
	if err != nil || strings.Contains(string(out), "Error") {
		r.Fatalf("kafka-share-groups.sh %s: %v\n%s", command, err, out)
	}
	return string(out)
}

// Closing the connections of a member that is out would make the broker forget two positions.
func takeOutWithoutPositions(t *testing.T, c *kafka.Cluster) {
	r := newWideRulesRig(t, c, "rules: []", false, 3)
	m, before := r.latestGroup()
	r.setRules(takeAllOut)
	r.awaitPausedRounds(1)
	r.awaitLog("a reset takes effect only if it includes those partitions")
	r.produceTo(10, 0, 1, 2)
	r.setRules("rules: []")
	r.awaitAccepted(m, before+30)
	r.awaitLog("the reset may have had no effect")
	if strings.Contains(r.proxy.Logs(1000), "closes a connection") {
		t.Error("the proxy has closed a connection, want none while a position is not stored")
	}
}

// As franz-go joins, it drops what it has not acknowledged.
func staysOutWhileItHolds(t *testing.T, c *kafka.Cluster) {
	const records = 5
	r := newRulesRig(t, c, "rules: []", false)
	g := group(t, c, "g", map[string]string{"share.record.lock.duration.ms": "60000"})
	member, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.ConsumeTopics(r.topic), kgo.ShareGroup(g))
	noError(t, err)
	defer member.Close()
	ctx := within(t, 3*time.Minute)
	r.produceTo(records, 0)
	held := member.PollFetches(ctx).Records()
	r.setRules(takeAllOut)
	r.awaitMembers(g, 0)
	r.setRules("rules: []")
	r.awaitLimit(event.KindLimited, event.ReasonHoldsRecords, g)
	r.awaitLog("stays out of the group until it holds no records")
	if n := r.members(g); n != 0 {
		t.Errorf("the group has %d members while the one that was out holds records, want none", n)
	}
	member.MarkAcks(kgo.AckAccept, held...)
	noError(t, member.FlushAcks(ctx))
	r.awaitLimit(event.KindLimitEnded, event.ReasonHoldsRecords, g)
	r.produceTo(records, 0)
	next := member.PollFetches(ctx).Records()
	if len(held) != records || len(next) != 1 || next[0].Offset != records {
		t.Errorf("it gets %d records, and then %v; want %d, and then only the next one, as it is eased back", len(held), next, records)
	}
}

// A client goes on with its old epoch after UNKNOWN_MEMBER_ID.
func neverRejoins(t *testing.T, c *kafka.Cluster) {
	testenv.BeforeRelease(t, "the 15 s in which a member may still join")
	r := newRulesRig(t, c, "rules: []", false)
	m := attack.Member{Group: group(t, c, "g", nil), ID: "AAAAAAAAAAAAAAAAAAAAAw"}
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(t, err)
	defer conn.Close()
	testkit.Eventually(t, "the member to join", func() bool { return conn.Join(m, r.topic) == nil })
	heartbeat := func() int16 {
		answer, err := conn.Ask(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: m.Group, MemberID: m.ID, MemberEpoch: 1})
		noError(t, err)
		return answer.(*kmsg.ShareGroupHeartbeatResponse).ErrorCode
	}
	r.setRules(takeAllOut)
	heartbeat()
	r.awaitMembers(m.Group, 0)
	r.setRules("rules: []")
	if code := heartbeat(); code != kerr.UnknownMemberID.Code {
		t.Fatalf("the heartbeat after the take-out gets the error %d, want UNKNOWN_MEMBER_ID", code)
	}
	r.awaitLimit(event.KindLimited, event.ReasonNotRejoined, m.Group)
	r.awaitLog("has not rejoined its group")
	if text := string(r.read("report")); !strings.Contains(text, m.ID) || !strings.Contains(text,
		"Restart that consumer.") {
		t.Errorf("the report does not name the member, and say to restart it:\n%s", text)
	}
	noError(t, conn.Join(m, r.topic))
	r.awaitLimit(event.KindLimitEnded, event.ReasonNotRejoined, m.Group)
}

// TestResetRecipes follows "Reset a group" in the manual with each client: first to skip a backlog, then to run records again.
func TestResetRecipes(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka's tools")
	c := sharedCluster(t, threeBrokers)
	page, err := os.ReadFile("../docs/pause.md")
	noError(t, err)
	commands := regexp.MustCompile(`(?m)^   ackproxy (.*payouts.*)`).FindAllStringSubmatch(string(page), -1)
	cases := map[string]func(*testing.T){}
	for _, kind := range client.Kinds {
		cases[string(kind)] = func(t *testing.T) { resetRecipes(t, c, kind, commands[0][1], commands[1][1]) }
	}
	sideBySide(t, cases)
}

func resetRecipes(t *testing.T, c *kafka.Cluster, kind client.Kind, takeOut, resume string) {
	const each = 10 // records in each of three partitions, in each step
	r := newWideRulesRig(t, c, "rules: []", false, 3)
	g := group(t, c, "g", nil)
	m := start(t, r.worker(kind, g, 0))
	ackproxy := func(command string) {
		args := append(strings.Fields(strings.ReplaceAll(command, "payouts", g)), "--admin", r.proxy.Admin)
		program, err := gateway.PlainProgram()
		noError(t, err)
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			t.Fatalf("ackproxy %s: %v\n%s", command, err, out)
		}
	}
	reset := func(meanwhile func(), words, at string) (ended time.Time) {
		r.awaitSettled(g)
		ackproxy(takeOut)
		r.awaitMembers(g, 0)
		if state := r.runFromManual(g, "--describe --state", ""); !strings.Contains(state, "Empty") {
			t.Fatalf("the group is not Empty:\n%s", state)
		}
		meanwhile()
		r.runFromManual(g, words, at)
		ended = time.Now()
		ackproxy(resume) // without the manual's five seconds, which are for several proxies
		return ended
	}
	offsetsSince := func(since time.Time) (all []int64) {
		for _, e := range acks(since, m) {
			all = append(all, e.Offset)
		}
		slices.Sort(all)
		return all
	}
	await := func(since time.Time) {
		testkit.Within(t, 3*time.Minute, "the records after the reset", func() bool { return len(acks(since, m)) >= 3*each })
		r.awaitSettled(g)
		if got := offsetsSince(since); len(got) != 3*each || got[0] != 2*each {
			t.Errorf("after the reset, it gets the offsets %v, want those from %d on, once in each partition", got, 2*each)
		}
	}

	r.produceTo(each, 0, 1, 2)
	r.awaitAccepted(m, 3*each)
	ended := reset(func() { r.produceTo(each, 0, 1, 2) }, "--topic orders --to-latest", "")
	deployed := time.Now().UTC().Format("2006-01-02T15:04:05.000Z")
	r.produceTo(each, 0, 1, 2)
	await(ended)
	await(reset(func() {}, "--topic orders --to-datetime", deployed))
	r.stopWithoutErrors(m)
}
