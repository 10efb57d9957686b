package ledger

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// atWorkFrom10 returns a log that begins at 1. A member gets records of partition 1 at 10 and at 78.
func atWorkFrom10() *logtest.Log {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Control(1, `"kind":"start"`)
	m.Partition = 1
	m.Deliver(10, 0, 0, 1).Ack(11, "accept")
	m.Deliver(78, 1, 1, 1).Ack(79, "accept")
	return l
}

// viewWithTimes returns the view at 80, and the account of partition 0. That has had a record at each of some times.
func viewWithTimes(t *testing.T, l *logtest.Log, reset string, start int64, times ...float64) (*View, *Account) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(1, "orders")).ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	brokers := survey(80, start, 0, int64(len(times)))
	g := brokers.Groups["billing"]
	g.Config = sharelag.Config{sharelag.OffsetReset: reset}

	g.Partitions[0].Log.Arrived = make([]int64, len(sharelag.Ages))
	for _, at := range times {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: logtest.Time(at)}).
			FirstErr(); err != nil {
			t.Fatal(err)
		}
		for i, age := range sharelag.Ages {
			if at > 80-age.Seconds() {
				g.Partitions[0].Log.Arrived[i]++
			}
		}
	}

	if start < 0 {
		g.Partitions[0].Lag = nil
	}

	a := New(Options{})
	for _, e := range parse(t, l) {
		a.Add(e)
	}

	brokers.AddHistory(t.Context(), client, a.OffsetLookupTimes(), nil)
	brokers.AddGroupHistory(t.Context(), client, a.RestartLookupTimes())
	v := a.View(ExternalFacts{Brokers: brokers})
	return v, v.Accounts[v.Topics()[0]][0]
}

func TestPartitionIsSettledWithoutAnyDelivery(t *testing.T) {
	for reset, want := range map[string]int64{"earliest": 3, "latest": 1} {
		_, c := viewWithTimes(t, atWorkFrom10(), reset, 4, -50, 5, 12, 45)
		if c.Balance.Unseen != want {
			t.Errorf("with %s, %d offsets are unseen, want %d", reset, c.Balance.Unseen, want)
		}
	}
}

func TestFirstRecordsOfAPartitionAreSkipped(t *testing.T) {
	for name, c := range map[string]struct {
		reset       string
		deliveredAt float64
		oneHasLeft  bool
		want        int64
	}{
		"it reads from the beginning":     {"earliest", 15, false, 2},
		"it has long been at work":        {"latest", 70, false, 1},
		"it has come back":                {"latest", 25, true, 1},
		"its partitions start one by one": {"latest", 15, false, 0},
	} {
		l := atWorkFrom10()
		if gone := l.Member("pod-b"); c.oneHasLeft {
			gone.Partition = 2
			gone.Deliver(10, 0, 0, 1).Ack(11, "accept")
			gone.Control(12, `"kind":"stop"`)
		}

		l.Member("pod-a").Deliver(c.deliveredAt, 3, 3, 1).Ack(c.deliveredAt+1, "accept")
		v, account := viewWithTimes(t, l, c.reset, 4, -50, 5, 10.5, c.deliveredAt)
		if got := v.CountBypassed(account); got != c.want {
			t.Errorf("%s: %d offsets were skipped, want %d", name, got, c.want)
		}

		v.OneProxy = true
		if got := v.CountBypassed(account); got != c.want {
			t.Errorf("%s, in the log of one proxy: %d offsets were skipped, want %d", name, got, c.want)
		}
	}
}

func TestRecordsInAPartitionThatWasNeverRead(t *testing.T) {
	for _, c := range []struct {
		reset     string
		arrivedAt float64
		want      bool
	}{{"earliest", -50, true}, {"latest", -50, false}, {"latest", 50, true}} {
		if v, account := viewWithTimes(t, atWorkFrom10(), c.reset, -1, c.arrivedAt); v.HasUnread(account) != c.want {
			t.Errorf("with %s and a record at %v, want HasUnread to be %t", c.reset, c.arrivedAt, c.want)
		}
	}
}

func TestRecordsThatHaveNotReachedAGroupAtWork(t *testing.T) {
	const beforeTheGroup, whileAtWork, justNow = -50, 50, 78
	v, account := viewWithTimes(t, atWorkFrom10(), "latest", -1, beforeTheGroup, whileAtWork, justNow)
	if got := v.CountUnreached(account); got != 1 {
		t.Errorf("%d offsets have not reached the group, want only the one that arrived while it was at work", got)
	}
}
