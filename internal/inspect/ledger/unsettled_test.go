package ledger

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func lostRecords(v *View) map[Cause]int64 {
	byCause := map[Cause]int64{}
	for key, total := range v.Sums {
		if key.Kind == OutcomeLost {
			byCause[key.Cause] += total.Records
		}
	}
	return byCause
}

func expectLost(t *testing.T, v *View, cause Cause, records int64) {
	t.Helper()
	got := lostRecords(v)
	if got[cause] != records || len(got) > 1 || records == 0 && len(got) > 0 {
		t.Errorf("the known losses are %v, want %d by %q", got, records, cause)
	}
}

// unseenEnds has the logs in which the last delivery of the offset 0 may have ended without a line.
var unseenEnds = map[string]func(logtest.Consumer){
	"the broker's connection is cut": func(m logtest.Consumer) {
		deliverAgain(m, 0, 0, logtest.Limit).Lapse(6, event.ReasonBrokerClosed)
	},
	"the leader changes": func(m logtest.Consumer) {
		deliverAgain(m, 0, 0, logtest.Limit).Lapse(6, event.ReasonLeaderChanged)
	},
	"a fetch has no answer": func(m logtest.Consumer) {
		deliverAgain(m, 0, 0, logtest.Limit-1).Ack(5, "release")
		m.Unanswered(5.1, 6, 1)
	},
}

func TestUnseenEndOfLastDelivery(t *testing.T) {
	for name, script := range unseenEnds {
		for situation, c := range map[string]struct {
			outside ExternalFacts
			want    Balance
		}{
			"without brokers": {ExternalFacts{}, Balance{Accepted: 1, Unknown: 1}},
			"the brokers still have it": {
				ExternalFacts{Brokers: survey(62, 0, 1, 2)},
				Balance{Accepted: 1, Unknown: 1},
			},
			"the brokers have given it up": {
				ExternalFacts{Brokers: survey(62, 2, 0, 2)},
				Balance{Accepted: 1, Lost: 1},
			},
			"another proxy may have it": {
				ExternalFacts{Brokers: survey(62, 2, 0, 2), OneProxy: true},
				Balance{Accepted: 1, Unknown: 1},
			},
		} {
			t.Run(name+", "+situation, func(t *testing.T) {
				l := new(logtest.Log)
				m := l.Member("pod-a")
				script(m)
				m.Deliver(60, 1, 1, 1).Ack(61, "accept")
				v := viewOf(t, l, Options{}, c.outside)
				expectBalance(t, v, c.want)
				expectLost(t, v, CauseDeliveryLimit, c.want.Lost)
			})
		}
	}
}

func TestDeadLetterOfALastDeliveryThatALeaderChangeEnds(t *testing.T) {
	for name, script := range map[string]func(*logtest.Delivery){
		"its Reject is refused": func(d *logtest.Delivery) {
			d.Ack(5.5, "reject", logtest.Refused, written)
			d.Lapse(6, event.ReasonLeaderChanged)
		},
		"it is inferred": func(d *logtest.Delivery) {
			d.Lapse(6, event.ReasonLeaderChanged)
			letterAtLimit(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			script(deliverAgain(m, 0, 0, logtest.Limit))
			m.Deliver(60, 1, 1, 1).Ack(61, "accept")
			expectBalance(t, viewOf(t, l, Options{}, ExternalFacts{}), Balance{Accepted: 1, DeadLetter: 1})
			settled := ExternalFacts{Brokers: survey(62, 2, 0, 2)}
			expectBalance(t, viewOf(t, l, Options{}, settled), Balance{Accepted: 1, DeadLetter: 1})
		})
	}
}

func TestUnseenEndInAPeriodWithoutTheDelivery(t *testing.T) {
	for name, script := range unseenEnds {
		l := new(logtest.Log)
		m := l.Member("pod-a")
		script(m)
		m.Deliver(60, 1, 1, 1).Ack(61, "accept")
		period := Options{Since: logtest.Time(5.5)}
		t.Run(name, func(t *testing.T) {
			expectBalance(t, viewOf(t, l, period, ExternalFacts{}), Balance{Accepted: 1, Unknown: 1})
			expectLost(t, viewOf(t, l, period, ExternalFacts{Brokers: survey(62, 2, 0, 2)}), CauseDeliveryLimit, 1)
			expectBalance(t, viewOf(t, l, Options{Since: logtest.Time(30)}, ExternalFacts{}), Balance{Accepted: 1})
		})
	}
}

func TestUnansweredFetchesThatCannotHaveTakenARecord(t *testing.T) {
	for name, script := range map[string]func(logtest.Consumer){
		"long before its Release":           func(m logtest.Consumer) { m.Unanswered(-60, -59, 3) },
		"just before it, on the same proxy": func(m logtest.Consumer) { m.Unanswered(3, 4.5, 3) },
		"of another group":                  func(m logtest.Consumer) { m.In("other").Unanswered(5.1, 6, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			deliverAgain(l.Member("pod-a"), 0, 0, logtest.Limit-1).Ack(5, "release")
			script(l.Member("pod-a"))
			expectClass(t, l, waiting)
		})
	}
}

func TestTopicIsDeletedUnderAMember(t *testing.T) {
	withOtherTopic := func(g *sharelag.Group) { g.Partitions[0].TopicID = logtest.TopicID("other") }
	for name, change := range map[string]func(*sharelag.Group){
		"the group has no topic left": func(g *sharelag.Group) { g.Partitions = nil },
		"its name has a new id":       withOtherTopic,
		"the group is gone, too":      func(g *sharelag.Group) { *g = sharelag.Group{Missing: true} },
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			m.Deliver(1, 0, 5, 1).Lapse(5, event.ReasonSessionClosed)
			m.Close(5, logtest.Accepted)
			brokers := survey(20, 0, 0, 0)
			change(brokers.Groups["billing"])
			if got := balanceOf(viewOf(t, l, Options{}, ExternalFacts{Brokers: brokers})); got.Lost+got.Unknown != 6 {
				t.Errorf("the balance is %+v, want six records that are lost or unknown", got)
			}
		})
	}
}

func TestRetentionDeletesWaitingRecords(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 5, 1).Ack(2, "release")
	brokers := survey(3, 4, 2, 6)
	brokers.Groups["billing"].Partitions[0].Log.Start = 4
	expectBalance(t, viewOf(t, l, Options{}, ExternalFacts{Brokers: brokers}), Balance{Unknown: 4, Waiting: 2})
}

// Without a member, no line can be on its way, however new the log is.
func TestBrokersOfAnEmptyGroupContradictTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		script  func(logtest.Consumer)
		brokers *sharelag.Snapshot
		want    Balance
	}{
		"its holder was killed": {func(m logtest.Consumer) { m.Deliver(3, 1, 1, 1) }, survey(4, 1, 1, 2), unknown},
		"a reset skips a Release": {func(m logtest.Consumer) {
			m.Deliver(3, 1, 1, 1).Ack(3.5, "release")
		}, survey(4, 2, 0, 2), unknown},
		"a reset skips new records": {func(logtest.Consumer) {}, survey(4, 2, 0, 2), unknown},
		"a Release still waits": {func(m logtest.Consumer) {
			m.Deliver(3, 1, 1, 1).Ack(3.5, "release")
		}, survey(4, 1, 1, 2), waiting},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "accept")
			c.script(l.Member("pod-a"))
			c.want.Accepted = 1
			expectBalance(t, viewOf(t, l, Options{}, ExternalFacts{Brokers: c.brokers}), c.want)
		})
	}
}

func TestBrokersHaveForgottenTheGroup(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 49, 1).Ack(2, "accept")
	for start, want := range map[int64]bool{-1: true, 50: false} {
		v := viewOf(t, l, Options{}, ExternalFacts{Brokers: survey(60, start, 40, 90)})
		if got := v.BrokersLostStartOffset(v.Accounts[v.Topics()[0]][0]); got != want {
			t.Errorf("with the start offset %d, Forgot is %v, want %v", start, got, want)
		}
	}
}

// A page asks the brokers only now and then. Their limit is enough to know of a loss.
func TestWindowNeedsNoNewSurveyForALoss(t *testing.T) {
	l := &logtest.Log{LimitSource: event.LimitAssumed}
	deliverAgain(l.Member("pod-a"), 0, 3, 2).Ack(3, "release")
	brokers := survey(0.5, 0, 4, 4)
	brokers.Groups["billing"].Config = sharelag.Config{sharelag.DeliveryLimit: "2"}
	v := viewOf(t, l, Options{Window: 10 * time.Minute}, ExternalFacts{Brokers: brokers, Now: logtest.Time(15)})
	expectLost(t, v, CauseDeliveryLimit, 4)
	expectBalance(t, viewOf(t, l, Options{Window: 10 * time.Minute},
		ExternalFacts{Brokers: brokers, Now: logtest.Time(4)}), Balance{Unknown: 4})
}

func TestGroupIsDeletedWithABacklog(t *testing.T) {
	for name, c := range map[string]struct {
		topic        string // whose id the brokers' topic has
		log          *sharelag.Log
		leaves, want bool
	}{
		"deleted":               {"orders", &sharelag.Log{End: 50}, true, true},
		"the end is not known":  {"orders", nil, true, true},
		"nothing has arrived":   {"orders", &sharelag.Log{End: 30}, true, false},
		"another cluster":       {"other", &sharelag.Log{End: 50}, true, false},
		"its member is at work": {"orders", &sharelag.Log{End: 50}, false, false},
	} {
		l := new(logtest.Log)
		m := l.Member("pod-a")
		m.Deliver(1, 0, 29, 1).Ack(2, "accept")

		if c.leaves {
			m.Control(3, `"kind":"stop"`)
		}

		brokers := &sharelag.Snapshot{
			At: logtest.Time(60), Groups: map[string]*sharelag.Group{"billing": {Missing: true}},
			Ends: []sharelag.Partition{{TopicID: logtest.TopicID(c.topic), Log: c.log}},
		}

		v := viewOf(t, l, Options{}, ExternalFacts{Brokers: brokers})
		if got := v.BrokersLostStartOffset(v.Accounts[v.Topics()[0]][0]); got != c.want {
			t.Errorf("%s: Forgot is %t, want %t", name, got, c.want)
		}
	}
}

func TestWaitingRecordsVanishInThePeriod(t *testing.T) {
	for name, c := range map[string]struct {
		passedAt float64
		want     Balance
	}{
		"in the period":     {110, Balance{Accepted: 2, Unknown: 3}},
		"before the period": {50, Balance{Accepted: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			m.Deliver(1, 0, 2, 1).Ack(2, "release")
			m.Deliver(c.passedAt, 3, 3, 1).Ack(c.passedAt+1, "accept")
			m.Deliver(120, 4, 4, 1).Ack(121, "accept")
			expectBalance(t, viewOf(t, l, Options{Since: logtest.Time(100)}, ExternalFacts{}), c.want)
		})
	}
}

func TestSomeWaitingRecordsAreDeletedInThePeriod(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 99, 1).Ack(2, "release")
	brokers := survey(120, 50, 50, 100)
	brokers.Groups["billing"].Partitions[0].Log.Start = 50
	if got := balanceOf(
		viewOf(t, l, Options{Since: logtest.Time(100)}, ExternalFacts{Brokers: brokers})); got.Unknown != 50 {
		t.Errorf("the balance is %+v, want 50 unknown", got)
	}
}

// Until the brokers have told a proxy their limit, which takes a while in an outage, it assumes one or uses a setting.
func TestLimitIsFromTheBrokersForOnlySomeDeliveries(t *testing.T) {
	lost := Balance{Accepted: 2, Lost: 1}
	waiting := Balance{Accepted: 2, Waiting: 1}
	unknown := Balance{Accepted: 2, Unknown: 1}
	for name, c := range map[string]struct {
		source            string // of the limit of the second delivery of offset 0, which is not acknowledged
		limit, otherCount int    // of a later delivery, which has the limit from the brokers
		nextOffsetAt      float64
		want              Balance
		maybeArchived     int64
	}{
		"at the limit, and the group goes on":    {event.LimitAssumed, 2, 2, 60, lost, 0},
		"at the limit, and the log ends":         {event.LimitAssumed, 2, 2, 4, waiting, 1},
		"the setting was wrong":                  {event.LimitConfigured, 2, 2, 60, lost, 0},
		"the limit may have been lower":          {event.LimitAssumed, 3, 2, 4, waiting, 1},
		"which is no proof of a loss":            {event.LimitAssumed, 3, 2, 60, unknown, 0},
		"below the limit and the highest count":  {event.LimitAssumed, 4, 3, 4, waiting, 0},
		"the brokers have given a higher limit":  {event.LimitFromBroker, 2, 2, 4, waiting, 0},
		"a higher count contradicts the limit 2": {event.LimitAssumed, 2, 3, 60, unknown, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := &logtest.Log{LimitSource: c.source}
			m := l.Member("pod-a")
			deliverAgain(m, 0, 0, 2).Lapse(2.1, event.ReasonConnectionClosed)
			l.Limit, l.LimitSource = c.limit, event.LimitFromBroker
			m.Deliver(3, 1, 1, c.otherCount).Ack(3.5, "accept")
			m.Deliver(c.nextOffsetAt, 2, 2, 1).Ack(c.nextOffsetAt+0.5, "accept")

			v := viewOf(t, l, Options{}, ExternalFacts{})
			expectBalance(t, v, c.want)
			for _, accounts := range v.Accounts {
				if got := accounts[0].MaybeArchived; got != c.maybeArchived {
					t.Errorf("%d records may be archived, want %d", got, c.maybeArchived)
				}
			}
		})
	}
}
