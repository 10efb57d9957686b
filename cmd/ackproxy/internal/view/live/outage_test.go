package live

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

func TestOutageBlamesNobodyElse(t *testing.T) {
	began := time.Now()
	passed := map[findings.Question]findings.CheckResult{findings.KeepsUp: findings.OK}
	before := &findings.Report{
		Topics: []findings.Topic{{Group: "only the brokers know it", Checks: passed, Lag: new(int64(5))}},
		Findings: []findings.Finding{
			{Kind: findings.Outlier, Text: "earlier", Ongoing: true, Since: began.Add(-time.Minute)},
			{Kind: findings.Poison, Text: "until the outage was noticed", Ongoing: true, Since: began.Add(time.Second)},
			{Kind: findings.Behind, Text: "from an old lag", Ongoing: true},
		},
	}
	during := &findings.Report{
		Topics: []findings.Topic{{Group: "billing", Checks: passed}},
		Findings: []findings.Finding{
			{Kind: findings.Broker, Basis: findings.Seen, Text: "stated", Ongoing: true},
			{Kind: findings.Lost, Text: "from unread events"},
		},
	}
	withholdVerdicts(during, before, &Outage{Source: "the audit topic", Since: began})

	var got []string
	for _, f := range during.Findings {
		if f.EndUnknown && !f.Ongoing {
			f.Text += ", end unknown"
		}
		got = append(got, f.Text)
	}
	if want := []string{"stated", "earlier, end unknown"}; !slices.Equal(got, want) {
		t.Errorf("findings: got %q, want %q", got, want)
	}

	if len(during.Topics) != 2 {
		t.Errorf("got %d topics, want both", len(during.Topics))
	}
	for _, topic := range during.Topics {
		if result := topic.Checks[findings.KeepsUp]; result != findings.NotChecked || topic.Lag != nil {
			t.Errorf("%s: got the result %s and the lag %v, want neither", topic.Group, result, topic.Lag)
		}
	}
}

func TestBacklogOutlastsAnOutageOfTheAuditTopicAlone(t *testing.T) {
	began := time.Now()
	before := &findings.Report{Findings: []findings.Finding{
		{Kind: findings.Behind, Group: "billing", Ongoing: true, Since: began.Add(-time.Hour)},
	}}
	for lag, want := range map[*int64]int{new(int64(5)): 1, nil: 0} {
		during := &findings.Report{Topics: []findings.Topic{{Group: "billing", Lag: lag}}}
		withholdVerdicts(during, before, &Outage{Since: began})
		if len(during.Findings) != want || (want == 1 && !during.Findings[0].Ongoing) {
			t.Errorf("got %+v with the lag %v, want %d ongoing", during.Findings, lag, want)
		}
	}
}

func TestGroupWithoutMembersStaysDuringAnOutage(t *testing.T) {
	began := time.Now()
	finding := findings.Finding{Kind: findings.Behind, Group: "billing", Ongoing: true, Since: began.Add(-time.Hour)}
	finding.Causes = map[ledger.Cause]int64{findings.CauseNoMembers: 1}
	during := &findings.Report{}
	withholdVerdicts(during, &findings.Report{Findings: []findings.Finding{finding}}, &Outage{Since: began})
	if len(during.Findings) != 1 || !during.Findings[0].EndUnknown {
		t.Errorf("got %+v, want the finding, with an unknown end", during.Findings)
	}
}

func TestRecordOfARecreatedTopicNamesTheEarlierOne(t *testing.T) {
	earlier := &story.Story{Record: story.Record{TopicID: "a"}, Result: story.Result{State: story.Rejected}}
	latest := &story.Story{Record: story.Record{TopicID: "b"}, Result: story.Result{State: story.Accepted}}
	if got := describeEarlierTopics([]*story.Story{earlier, latest}); !strings.Contains(got, "rejected") {
		t.Errorf("got %q, want the state of the earlier record", got)
	}
	if got := describeEarlierTopics([]*story.Story{latest}); got != "" {
		t.Errorf("got %q for one topic, want nothing", got)
	}
}

func TestLagIsWithdrawnWhileItsQueryHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lag Lag
		heardAt := time.Now()
		lag.Store(&sharelag.Snapshot{At: heardAt, Groups: map[string]*sharelag.Group{"billing": {}}})
		lag.EndRound(true, 20*time.Second, time.Minute)

		time.Sleep(time.Minute + 30*time.Second)
		if len(lag.Latest().Groups) != 1 || !lag.SilentSince().IsZero() {
			t.Errorf("a cluster that is always slow: got %+v, want its snapshot", lag.Latest())
		}

		time.Sleep(30 * time.Second)
		if len(lag.Latest().Groups) != 0 || !lag.SilentSince().Equal(heardAt) {
			t.Errorf("got %+v, silent since %v; want no group, since %v", lag.Latest(), lag.SilentSince(), heardAt)
		}
	})
}
