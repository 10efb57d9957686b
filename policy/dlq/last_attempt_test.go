package dlq

import (
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func (r *rig) startWithRetry(retry any) {
	r.fill(2, kgo.NoCompression())
	r.keep(2)
	config := map[string]any{"create": true, "source": r.address()}
	if retry != nil {
		config["retry"] = retry
	}
	r.start(config)
	<-r.policy.groups.Refresh("g1")
	time.Sleep(time.Second)
}

// killAndRestart leaves the next process the files as they are now.
func (r *rig) killAndRestart() {
	left := r.t.TempDir()
	if err := os.CopyFS(left, os.DirFS(r.state)); err != nil {
		r.t.Fatal(err)
	}
	r.policy.Close()
	r.state = left
	r.start(nil)
}

func (r *rig) lettersIfTopicExists(topic string) []*kgo.Record {
	if r.cluster.TopicInfo(topic) == nil {
		return nil
	}
	return r.allLetters(topic)
}

var retryToSource = map[string]any{"to": "source"}

func TestLastAttemptThatEndsWithTheProxyGetsARound(t *testing.T) {
	t.Parallel()
	for _, kills := range []int{1, 2} {
		inVirtualTime(t, func(t *testing.T, r *rig) {
			r.startWithRetry(retryToSource)
			r.decide(r.request(4, release(0, 0)))
			for range kills {
				r.killAndRestart()
				time.Sleep(10 * time.Second)
			}

			time.Sleep(2 * time.Minute)
			letters := r.lettersIfTopicExists(scheduledOrders)
			if len(letters) != kills { // killAndRestart stops the second process, which then writes what it waits for
				t.Errorf("%d kills: got %d dead letters", kills, len(letters))
			}
			for _, l := range letters {
				if string(l.Key) != "key 0" || header(l, "__dlq.errors.delivery.count") != "5" ||
					header(l, uncertainHeader) != "(none)" || header(l, "ackproxy.dlq.cause") != letter.CauseEndNotLogged {
					t.Errorf("%d kills: got %v, want a certain dead letter of the fifth attempt", kills, l)
				}
			}
		})
	}
}

func TestReleaseGetsNoRoundUnlessItsLastAttemptCanBeLost(t *testing.T) {
	t.Parallel()
	acceptAttempt := func(r *rig, count int16) {
		time.Sleep(time.Second)
		delivery := r.delivery(0, count)
		r.policy.Delivered(delivery)
		_ = r.policy.Intend(r.acknowledge(delivery, policy.Accept))
		time.Sleep(time.Second)
	}

	for name, c := range map[string]struct {
		retry   any
		attempt int16
		then    func(r *rig)
	}{
		"no retry":           {nil, 4, (*rig).killAndRestart},
		"an earlier attempt": {retryToSource, 3, (*rig).killAndRestart},
		"no kill":            {retryToSource, 4, func(*rig) {}},
		"a stop": {retryToSource, 4, func(r *rig) {
			r.policy.Close()
			r.start(nil)
		}},
		"a much later kill": {retryToSource, 4, func(r *rig) {
			time.Sleep(2 * time.Minute)
			r.killAndRestart()
		}},
		"seen before the kill": {retryToSource, 4, func(r *rig) {
			acceptAttempt(r, 5)
			r.killAndRestart()
		}},
		"repeated by a new leader": {retryToSource, 4, func(r *rig) {
			acceptAttempt(r, 4)
			r.killAndRestart()
		}},
		"seen after the kill": {retryToSource, 4, func(r *rig) {
			r.killAndRestart()
			time.Sleep(30 * time.Second)
			acceptAttempt(r, 5)
		}},
	} {
		inVirtualTime(t, func(t *testing.T, r *rig) {
			r.startWithRetry(c.retry)
			r.decide(r.request(c.attempt, release(0, 0)))
			c.then(r)
			time.Sleep(3 * time.Minute)
			if got := len(r.lettersIfTopicExists(scheduledOrders)) + len(r.allLetters("dlq.orders")); got != 0 || r.policy.owed.Len() != 0 {
				t.Errorf("%s: got %d dead letters and %d owed ones, want none", name, got, r.policy.owed.Len())
			}
		})
	}
}

func TestClaimedLastAttemptsLeaveNothing(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, r *rig) {
		r.startWithRetry(retryToSource)
		r.decide(r.request(0, release(0, 0)))

		unseen := r.answered(0, policy.Accept, 0, r.now())
		refused := r.acknowledge(r.delivery(1, 5), policy.Accept)
		refused.Reply.Partitions[0].ErrorCode = kerr.GroupAuthorizationFailed.Code
		for _, outcome := range []*policy.Outcome{unseen, refused} {
			outcome.Request.Received = r.now()
			outcome.Decision.Partitions[0].Topic = "orders"
			r.policy.Observe(outcome)
		}
		time.Sleep(10 * time.Second)

		if notes := r.lettersIfTopicExists(history.Topic); len(notes) != 0 || r.savedDeliveries() != "" {
			t.Errorf("got %d notes and the saved deliveries %q, want neither", len(notes), r.savedDeliveries())
		}
	})
}

func TestAcceptOfALastAttemptCoversTheLetterOfAKilledProxy(t *testing.T) {
	t.Parallel()
	for _, hasHistory := range []bool{true, false} {
		inVirtualTime(t, func(t *testing.T, r *rig) {
			if !hasHistory {
				r.denyHistory()
			}
			r.startWithRetry(retryToSource)
			releasedAt := r.now()
			for offset, attempt := range []int16{5, 4} {
				outcome := r.acknowledge(r.delivery(int64(offset), attempt), policy.Accept)
				outcome.Request.Received = r.now()
				outcome.Decision.Partitions[0].Topic = "orders"
				r.policy.Observe(outcome)
			}
			time.Sleep(10 * time.Second)

			if !hasHistory {
				notes := r.lettersIfTopicExists(scheduledOrders)
				if len(notes) != 1 || header(notes[0], "ackproxy.dlq.reason") != string(letter.AcceptedLater) {
					t.Errorf("got %v, want the note of offset 0", notes)
				}
				return
			}
			records := r.lettersIfTopicExists(history.Topic)
			if len(records) != 1 {
				t.Fatalf("got %d entries, want one", len(records))
			}
			entry, err := history.Parse(records[0])
			if err != nil || entry.Kind != history.Accepted || entry.Offset != 0 || entry.Value < releasedAt.UnixMilli() ||
				entry.Topic != "orders" || entry.Round.DLQTopic != "dlq.orders" {
				t.Errorf("got %+v, %v; want the Accept of offset 0, which a scheduler can take back", entry, err)
			}
		})
	}
}
