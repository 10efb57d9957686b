package dlq

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const outOfRounds = "it has had all its rounds"

func dueInAnHour() letter.Retry { return letter.Retry{Due: time.Now().Add(time.Hour + 10*time.Minute)} }

func wantAbsent(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			t.Errorf("want no %q in:\n%s", part, got)
		}
	}
}

func TestInspectCountsEachJobOnce(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	at := " --bootstrap " + c.Address
	c.FailRounds(100, 2, new(dueInAnHour()))
	c.FailRounds(101, 1, nil)

	r := wantOutput(t, "", "inspect"+at, 0, "SCHEDULED", "The next round is due in 1h", "not all jobs have finished",
		"2 failed records = 0 open + 0 unconfirmed + 1 scheduled + 1 replayed + 0 discarded")
	wantAbsent(t, r.Out, "dlq redrive", clitest.ScheduledTopic)

	c.FailRounds(102, 3, &letter.Retry{NoRetry: outOfRounds})
	c.Fail(103, letter.Retry{Due: time.Now().Add(-time.Hour / 2)})
	c.Fail(104, letter.Retry{NoRetry: "\x1b[2J"})
	r = wantOutput(t, "", "inspect"+at, 0, "5 failed records = 3 open + 0 unconfirmed + 1 scheduled + 1 replayed",
		"the job has had 3 rounds; why open: "+outOfRounds, "why open: it is overdue")
	wantAbsent(t, r.Out, "\x1b")
	if got := strings.Count(r.Out, "dlq redrive"); got != 1 {
		t.Errorf("got %d commands for rows with the same filters, want 1:\n%s", got, r.Out)
	}

	wantOutput(t, "", "inspect --letters --topic "+clitest.ScheduledTopic+at, 0, "scheduled: round 3 is due in 1h",
		"open after 3 rounds: "+outOfRounds, "sent to retry.billing.orders/0/0 for round 1")
	wantOutput(t, "", "inspect -o json --filter state=scheduled"+at, 0, `"scheduled":1,"next_due":"2`)
}

func TestInspectWithoutRetriesSaysNothingOfThem(t *testing.T) {
	r := wantOutput(t, "", "inspect --bootstrap "+withLetters(t, 1), 0, "1 open")
	wantAbsent(t, strings.ToLower(r.Out), "scheduled", "retries", "round")
}

func TestNoRedriveIsAdvisedWhileTheGroupIsAwaited(t *testing.T) {
	for _, awaitsGroup := range []bool{true, false} {
		row := redrive.Row{
			DLQ: "dlq.orders", Where: redrive.InTopic, Topic: "orders", Group: "billing", Payload: "full", Open: 2,
			NoRetry: "the group has no member", AwaitsGroup: awaitsGroup, Records: redrive.RecordCounts{Failed: 2, Open: 2},
		}
		var out strings.Builder
		(&inspection{cmd: newInspectCmd()}).printRows(&out, []redrive.Row{row}, true)
		printNarrowTable(&out, []redrive.Row{row})

		wantParts(t, out.String(), "Why open: the group has no member.")
		advisesRedrive := strings.Contains(out.String(), "dlq redrive")
		if advisesRedrive == awaitsGroup || strings.Contains(out.String(), "need no replay") != awaitsGroup {
			t.Errorf("awaits its group: %v; got the wrong advice:\n%s", awaitsGroup, out.String())
		}
	}
}

func TestShowPrintsAJobOnce(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	at := " --bootstrap " + c.Address
	c.FailRounds(100, 1, nil)
	c.FailRounds(101, 1, new(dueInAnHour()))
	c.FailRounds(102, 8, &letter.Retry{NoRetry: outOfRounds})

	r := wantOutput(t, "", "show"+at, 0, "history  ackproxy explain orders/0/102 ")
	jobs := strings.Split(strings.TrimSpace(r.Out), "\n\n")
	if len(jobs) != 3 || r.Err != "" {
		t.Fatalf("got %+v, want three jobs and no remark", r)
	}
	for n, want := range []string{
		"orders/0/102, in round 8 as retry.billing.orders/0/9, dead letter at dlq.orders/0/0\n" +
			"  status   open after 8 rounds: " + outOfRounds + "\n  failed   (3 earlier failures not listed)\n  failed   round 3 ",
		"\n  status   scheduled: round 2 is due in 1h",
		"\n  status   sent to retry.billing.orders/0/0 for round 1 at 2",
	} {
		wantParts(t, jobs[n], want, "value    payment")
		if lines := strings.Count(jobs[n], "\n") + 1; lines > 24 {
			t.Errorf("got %d lines for job %d, want one screen", lines, n)
		}
	}

	wantOutput(t, "", "show --limit 1"+at, 0, "orders/0/102, in round 8", "This is 1 of the matching")
	all := wantOutput(t, "", "show --limit 0"+at, 0, "payment")
	if got := strings.Count(all.Out, "value    payment"); got != 12 {
		t.Errorf("--limit 0: got %d dead letters, want all 12", got)
	}
}

func TestRedriveDiscardAndPurgeOfScheduledLetters(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	at := " --topic dlq.orders --bootstrap " + c.Address
	for offset := range int64(3) {
		c.Fail(offset, dueInAnHour())
	}

	wantOutput(t, "", "redrive"+at, 0, "Replayed 0 ", "3 left for the scheduler", "--include scheduled --filter state=scheduled")
	wantOutput(t, "", "redrive --include scheduled --filter state=scheduled --dry-run"+at, 0, "3 of these were scheduled")
	wantOutput(t, "", "redrive --include scheduled --filter offset=0 --rate 100"+at, 0, "Replayed 1 dead letter from dlq.orders to orders.")
	wantOutput(t, "", "discard --filter offset=1"+at, 0, "Discarded 1 ")
	wantOutput(t, "", "purge --dry-run --filter group=billing"+at, 0, "Would delete 2 ",
		"1 dead letter: scheduled for a round", "1 open, unconfirmed or scheduled dead letter")
}

func TestDiscardSaysThatARunningRoundMaySucceed(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	at := " --topic dlq.orders --bootstrap " + c.Address
	c.FailRounds(7, 2, nil)

	wantOutput(t, "", "discard --all --dry-run"+at, 0, "Would end the retries of 1 job")
	wantOutput(t, "", "discard --filter offset=7"+at, 0, "Ended the retries of 1 job",
		"record "+clitest.RetryTopic+"/0/1", "cannot be stopped", "may still succeed", "no further round follows")
	r := wantOutput(t, "", "discard --filter offset=7"+at, 0, "already discarded")
	wantAbsent(t, r.Out, "Ended")
}

func TestRedriveGoesToTheRetryTopic(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	c.Fail(0, letter.Retry{NoRetry: outOfRounds})
	config := c.Config()
	proxy := clitest.Start(t, "-c", config)
	const preview = "redrive --topic dlq.orders --dry-run "

	wantOutput(t, "", preview+"-c "+config, 0, "to "+clitest.RetryTopic+".")
	wantOutput(t, "", preview+"--admin "+proxy.Admin, 0, "to "+clitest.RetryTopic+".")
	wantOutput(t, "", preview+"--to orders --ignore-groups -c "+config, 0, "to orders.")
	wantOutput(t, "", preview+"--bootstrap "+c.Address, 0, "to orders.")
}

func TestProxyPassesOnItsRoutingRules(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	c.Fail(0, letter.Retry{})
	for rule, want := range map[string]string{
		`{match: {group: "bill*"}, retry: {to: "retry.{group}.{topic}"}}`: clitest.RetryTopic,
		`{match: {topic: orders}, retry: false}`:                          "orders",
		`{match: {topic: orders}, cluster: other, retry: false}`:          "orders",
		`{match: {topic: orders}, topic: dlq.orders}`:                     "again.billing.orders",
	} {
		proxy := clitest.Start(t, "-c", clitest.ConfigFile(t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
state: {dir: %q}
policies: [{name: dlq, builtin: dlq, config: {clusters: {other: {bootstrap: [%[1]q]}}, rules: [%[3]s],
  retry: {to: "again.{group}.{topic}", scheduler: false}}}]`, c.Address, t.TempDir(), rule)))

		flags := dlqFlags{admin: proxy.Admin}
		location, err := flags.locationOfLocalProxy(newRedriveCmd())
		if err != nil {
			t.Fatalf("%s: %v", rule, err)
		}
		got := "orders"
		if route, hasRetry := location.routing.FindRetry("billing", "orders", ""); hasRetry {
			got = route.Target
		}
		if got != want {
			t.Errorf("%s: got the target %q, want %q", rule, got, want)
		}
	}
}

func TestHiddenScheduledTopicPreventsAnAllClear(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	config := " --topic dlq.orders -c " + c.Config()
	wantOutput(t, "", "inspect"+config, 0, "No dead letters in")

	c.HideScheduledTopic()
	for _, command := range []string{"inspect", "show", "redrive", "discard --all", "purge --yes"} {
		r := wantOutput(t, "", command+config, 1, `may not read topic "`+clitest.ScheduledTopic)
		wantAbsent(t, r.Out+r.Err, "No dead letters in")
	}
	wantOutput(t, "", "inspect --bootstrap "+c.Address, 0, "No dead letters in")
}

func TestUnreadableScheduledTopicFailsOnlyItsOwnTeam(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	c.Fail(0, letter.Retry{})
	c.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := request.(*kmsg.MetadataRequest)
		if !asked.IncludeTopicAuthorizedOperations || len(asked.Topics) != 1 || *asked.Topics[0].Topic != clitest.ScheduledTopic {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.MetadataResponse)
		response.Topics = []kmsg.MetadataResponseTopic{
			{Topic: asked.Topics[0].Topic, AuthorizedOperations: 1 << kmsg.ACLOperationDescribe},
		}
		return response, nil, true
	})

	r := wantOutput(t, "", "inspect --bootstrap "+c.Address, 0, "= 1 open")
	if want := "allow Read on the topic " + clitest.ScheduledTopic; !strings.Contains(r.Err, want) {
		t.Errorf("got %q, want a warning with %q", r.Err, want)
	}
	wantOutput(t, "", "inspect -c "+c.Config(), 1, `may not read topic "`+clitest.ScheduledTopic)
}
