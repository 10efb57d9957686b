package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/policy/audit/event"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func readsMail(m Consumer, w *traffic) {
	m.Topic = "mail"
	w.work(m, 0, 100, 2, 10, 0)
}

func listed(pod string, topics ...string) sharelag.Member {
	return sharelag.Member{ID: "member-of-" + pod, ClientID: "worker", Subscribed: topics}
}

// pod-0 stands out in orders.
func TestTakeOutLeavesEachTopicAReader(t *testing.T) {
	t.Parallel()
	const suggested, noMailReader = "removes it from the group", `no other member that is still reading topic "mail"`
	for name, c := range map[string]struct {
		mailReaders, takenOut []string
		members               []sharelag.Member // nil if the brokers were not asked
		want                  string
	}{
		"the only reader of mail": {mailReaders: []string{"pod-0"}, want: noMailReader},
		"a peer reads mail, too":  {mailReaders: []string{"pod-0", "pod-1"}, want: suggested},
		"that peer is taken out": {
			mailReaders: []string{"pod-0", "pod-1"},
			takenOut:    []string{"pod-1"},
			want:        noMailReader,
		},
		"all peers are taken out": {
			takenOut: []string{"pod-1", "pod-2"},
			want:     `no other member that is still reading topic "orders"`,
		},
		"only the brokers know of mail": {
			members: []sharelag.Member{listed("pod-0", "orders", "mail"), listed("pod-1", "orders")},
			want:    noMailReader,
		},
		"only the brokers know of the peer": {
			mailReaders: []string{"pod-0"},
			members:     []sharelag.Member{listed("pod-0", "orders", "mail"), listed("pod-1", "orders", "mail")},
			want:        suggested,
		},
		"an unknown member may be its successor": {
			mailReaders: []string{"pod-0"},
			members: []sharelag.Member{listed("pod-0", "orders", "mail"), listed("pod-1", "orders"),
				listed("new", "mail")},
			want: noMailReader,
		},
	} {
		l, mail := badPod(func(int, *Consumer) {}), newTraffic(2)
		for _, pod := range c.mailReaders {
			readsMail(l.Member(pod), mail)
		}

		for _, pod := range c.takenOut {
			l.Member(pod).Limited(100, 100, event.ReasonRule, PodByRule)
		}

		var outside ledger.ExternalFacts
		if c.members != nil {
			outside = standing{at: 100}.brokers(l.Member("pod-0"))
			outside.Brokers.Groups["billing"].Members = c.members
		}

		found := ofKind(reportOn(l.String(), ledger.Options{}, outside), Outlier)
		if len(found) != 1 || !strings.Contains(found[0].Advice, c.want) ||
			(found[0].Rule != "") != (c.want == suggested) {
			t.Errorf("%s: want one outlier with the advice %q, and a rule only if that suggests one; got %+v",
				name, c.want, found)
		}
	}
}

func TestTakeOutNamesTopicsWithoutAReader(t *testing.T) {
	t.Parallel()
	for mailReader, want := range map[string]string{
		"pod-0": `They cannot rejoin while the rule is active. No other member is known to read topic "mail".`,
		"pod-1": "They cannot rejoin while the rule is active.",
	} {
		l := badPod(func(int, *Consumer) {})
		readsMail(l.Member(mailReader), newTraffic(2))
		l.Member("pod-0").Limited(100, 100, event.ReasonRule, PodByRule)
		r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})
		if got := r.Limits[0].Text; !strings.HasSuffix(got, want) {
			t.Errorf("%s reads mail: got %q, want it to end with %q", mailReader, got, want)
		}
	}
}

// pod-0 fails on its partition, and is taken out. pod-1 works on both, until it is taken out and the repaired pod-0 is
// alone.
func TestRepairedPodIsNoLongerAnOutlier(t *testing.T) {
	t.Parallel()
	l, partitions := &Log{Version: "0.8.0"}, []*traffic{newTraffic(1), newTraffic(2)}
	work := func(pod string, partition int, from, to, releases float64) {
		m := l.Member(pod)
		m.Partition = partition
		partitions[partition].work(m, from, to, 1, 3, releases)
	}

	work("pod-0", 0, 0, 60, 1)
	l.Member("pod-0").Limited(60, 200, event.ReasonRule, PodByRule).End(200)
	work("pod-1", 0, 61, 200, 0)
	work("pod-1", 1, 0, 200, 0)
	l.Member("pod-1").Limited(200, 260, event.ReasonRule, PodByRule).End(260)
	work("pod-0", 0, 201, 320, 0)
	work("pod-0", 1, 201, 260, 0)
	work("pod-1", 1, 261, 320, 0)

	for _, until := range []float64{230, 320} {
		found := ofKind(reportOn(l.String(), ledger.Options{Until: Time(until)}, ledger.ExternalFacts{}), Outlier)
		if len(found) != 1 || found[0].Ongoing || found[0].Or != "" {
			t.Errorf("at %v: want one outlier that has ended, and no doubt about the partition that its peer has had; got %+v",
				until, found)
		}
	}
}

func TestOutlierWhosePeersHaveStopped(t *testing.T) {
	t.Parallel()
	for releases, want := range map[float64]string{
		1:   "pauses the group",
		0.5: `no other member that is still reading topic "orders"`,
	} {
		l, w := &Log{Version: "0.8.0"}, newTraffic(1)
		w.work(l.Member("pod-1"), 0, 100, 2, 10, 0)
		l.Member("pod-1").Close(100, Accepted)
		w.work(l.Member("pod-0"), 0, 200, 2, 10, releases)
		found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Outlier)
		if len(found) != 1 || !strings.Contains(found[0].Advice, want) || (found[0].Rule != "") != (releases == 1) {
			t.Errorf("it releases %v: want one outlier with the advice %q, and a rule only if all work fails; got %+v",
				releases, want, found)
		}
	}
}

func TestTakeOutEndsTheOutlier(t *testing.T) {
	t.Parallel()
	for pod, goesOn := range map[string]bool{"pod-0": false, "pod-1": true} {
		l := badPod(func(int, *Consumer) {})
		l.Member(pod).Limited(100, 100, event.ReasonRule, PodByRule)
		if found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Outlier); len(found) != 1 ||
			found[0].Ongoing != goesOn {
			t.Errorf("with %s taken out: got %+v, want one outlier that goes on: %v", pod, found, goesOn)
		}
	}
}
