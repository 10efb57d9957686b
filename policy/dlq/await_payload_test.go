package dlq

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

const noticeOfAwaitedPayload = "wait in the spool: a payload cannot be fetched"

// hangUpOnFetches makes the source close the connection of each fetch from the topic orders, until end is called.
func (r *rig) hangUpOnFetches() (end func()) {
	var hasEnded atomic.Bool
	r.cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		topics := request.(*kmsg.FetchRequest).Topics
		if hasEnded.Load() || len(topics) == 0 || topics[0].TopicID != r.topic {
			return nil, nil, false
		}
		return nil, kerr.BrokerNotAvailable, true
	})
	return func() { hasEnded.Store(true) }
}

// failFetches is like hangUpOnFetches, for a broker that responds with an error.
func (r *rig) failFetches(err *kerr.Error) (end func()) {
	fault := r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: "orders", Err: err, Count: -1})
	return func() { fault.Remove() }
}

// loseBrokerDuringLastDelivery ends the last delivery of offset 0 together with the broker's connection.
func (r *rig) loseBrokerDuringLastDelivery() {
	lapse := r.lapse(0, policy.DefaultDeliveryLimit)
	lapse.Why = policy.BrokerClosed
	r.policy.Lapsed(lapse)
}

func (r *rig) awaitNotice(part string) {
	r.t.Helper()
	testkit.Eventually(r.t, "the notice "+part, func() bool { return r.notices.has(part) })
}

func (r *rig) expectPayloadKinds(want ...string) {
	r.t.Helper()
	for i, deadLetter := range r.letters("dlq.orders", len(want)) {
		if got := header(deadLetter, "ackproxy.payload"); got != want[i] {
			r.t.Errorf("dead letter %d: got the payload %s, want %s", i, got, want[i])
		}
	}
}

func TestFailedFetchOfAPayloadIsRepeated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		beginOutage func(*rig) (end func())
		endDelivery func(*rig)
	}{
		"a lapse, and a broker that hangs up": {(*rig).hangUpOnFetches, (*rig).loseBrokerDuringLastDelivery},
		"a Reject, and a broker with an error": {
			func(r *rig) func() { return r.failFetches(kerr.KafkaStorageError) },
			func(r *rig) { r.decide(r.request(policy.DefaultDeliveryLimit, reject(0, 0))) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.fill(1, kgo.NoCompression())
			endOutage := c.beginOutage(r)
			r.start(map[string]any{"source": r.address(), "infer": true})

			c.endDelivery(r)
			r.awaitNotice(noticeOfAwaitedPayload)
			endOutage()

			r.expectPayloadKinds("refetched")
		})
	}
}

func TestSourceThatStaysDownBlocksTheSpoolOnlyForAWhile(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.maxRestoreTime = 500 * time.Millisecond
	r.fill(2, kgo.NoCompression())
	r.kept[1] = policy.Record{Offset: 1, Value: []byte("kept")}
	r.failFetches(kerr.KafkaStorageError)
	r.start(map[string]any{"source": r.address()})

	r.decide(r.request(policy.DefaultDeliveryLimit, reject(0, 1)))
	r.expectPayloadKinds("unavailable", "full")
}

func TestAwaitedPayloadDelaysNoOtherRequest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.maxRestoreTime = time.Hour
	r.fill(2, kgo.NoCompression())
	r.kept[1] = policy.Record{Offset: 1, Value: []byte("kept")}
	endOutage := r.hangUpOnFetches()
	r.start(map[string]any{"source": r.address(), "infer": true})
	r.loseBrokerDuringLastDelivery()
	r.awaitNotice(noticeOfAwaitedPayload)

	if v := r.decide(r.request(1, reject(1, 1))); !hasProduced(v, 1) {
		t.Fatalf("got %q for the later Reject, want its dead letter in the topic", results(v))
	}
	endOutage()
	r.expectPayloadKinds("full", "refetched")
}

func TestRequestKeepsItsOrderBehindAnAwaitedPayload(t *testing.T) {
	t.Parallel()
	for name, maxLetters := range map[string]int{"in one chunk": 3, "in several chunks": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.maxRestoreTime = time.Hour
			r.fill(3, kgo.NoCompression())
			r.keep(3)
			delete(r.kept, 0)
			endOutage := r.hangUpOnFetches()
			r.start(map[string]any{"source": r.address(), "max_letters": maxLetters})

			if v := r.decide(r.request(policy.DefaultDeliveryLimit, reject(0, 2))); !hasSpooled(v, 3) {
				t.Fatalf("got %q, want 3 spooled dead letters", results(v))
			}
			if err := r.policy.Close(); err != nil {
				t.Fatal(err)
			}

			endOutage()
			r.start(nil)
			r.expectPayloadKinds("refetched", "full", "full")
		})
	}
}

func TestSourceThatStaysDownBlocksNoShutdown(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.maxRestoreTime = time.Hour
	r.fill(1, kgo.NoCompression())
	r.hangUpOnFetches()
	r.start(map[string]any{"source": r.address(), "infer": true})
	r.loseBrokerDuringLastDelivery()
	r.awaitNotice(noticeOfAwaitedPayload)

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	r.policy.Flush(ctx)
	r.expectPayloadKinds("unavailable")
}

// While the dead-letter topic is down as well, the wait for the source delays nothing.
func TestOutageOfTheTopicLeavesTimeForPayloads(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.maxRestoreTime = 200 * time.Millisecond
	r.fill(1, kgo.NoCompression())
	r.failFetches(kerr.KafkaStorageError)
	r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	var fetches atomic.Int64
	r.cluster.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		fetches.Add(1)
		return nil, nil, false
	})
	r.start(map[string]any{"source": r.address()})

	r.decide(r.request(policy.DefaultDeliveryLimit, reject(0, 0)))
	r.awaitNotice("wait in the spool: " + kerr.TopicAuthorizationFailed.Message)
	before := fetches.Load()
	testkit.Eventually(t, "further fetches after the time is used up", func() bool { return fetches.Load() > before+2 })
}

func TestDeadLetterAwaitsNoPayloadInVain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err    *kerr.Error
		config map[string]any
	}{
		"a missing permission": {kerr.TopicAuthorizationFailed, nil},
		"no spool":             {kerr.KafkaStorageError, map[string]any{"on_failure": []string{"withhold"}}},
		"an omitted payload":   {kerr.KafkaStorageError, map[string]any{"payload": "omitted"}},
	} {
		r := newRig(t)
		r.fill(1, kgo.NoCompression())
		r.failFetches(c.err)
		r.config["source"] = r.address()
		r.start(c.config)

		v := r.decide(r.request(policy.DefaultDeliveryLimit, reject(0, 0)))
		if len(v.DeadLetters) != 1 || v.DeadLetters[0].Spooled {
			t.Errorf("%s: got %+v, want one dead letter that is produced at once", name, v.DeadLetters)
		}
	}
}

// Until its dead letter is saved, an archived record is lost with the process.
func TestArchivedRecordsDoNotEachWaitForADeadSource(t *testing.T) {
	t.Parallel()
	const records = 100
	r := newRig(t)
	r.fill(records, kgo.NoCompression())
	outage, endOutage := context.WithCancel(t.Context())
	defer endOutage()
	r.cluster.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		r.cluster.SleepControl(func() { <-outage.Done() })
		return nil, nil, false
	})
	r.start(map[string]any{"source": r.address(), "infer": true})

	for offset := int64(0); offset < records; offset += 2 {
		lapse := r.lapse(offset, policy.DefaultDeliveryLimit)
		lapse.Acquired[0].Last = offset + 1
		lapse.Why = policy.BrokerClosed
		r.policy.Lapsed(lapse)
	}
	testkit.Eventually(t, "all dead letters are saved", func() bool { return !r.policy.isWritingInBackground() })
	endOutage()

	r.expectPayloadKinds(slices.Repeat([]string{"refetched"}, records)...)
}

func TestOutageShortensOnlyTheNextFetches(t *testing.T) {
	var outage sourceOutage
	failed, other := policy.PartitionID{Index: 1}, policy.PartitionID{Index: 2}
	now := time.Now()
	before := outage.fetchTimeout(failed, now)
	outage.addFailure(failed, now)

	got := []time.Duration{before, outage.fetchTimeout(failed, now), outage.fetchTimeout(other, now),
		outage.fetchTimeout(failed, now.Add(sourceOutageMemory))}
	want := []time.Duration{archivedFetchTimeout, 0, outageFetchTimeout, archivedFetchTimeout}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A partition without a leader refuses each fetch after a second of retries.
func TestEarlyFailuresAddUp(t *testing.T) {
	var outage sourceOutage
	var partition policy.PartitionID
	now := time.Now()

	var got []time.Duration
	for range 2 {
		outage.addEarlyFailure(partition, maxFailedFetchTime/2, now)
		got = append(got, outage.fetchTimeout(partition, now))
	}
	if want := []time.Duration{archivedFetchTimeout, 0}; !slices.Equal(got, want) {
		t.Errorf("time-outs after each failure: got %v, want %v", got, want)
	}
}

func TestEarlyFailuresOfSeparateOutagesDoNotAddUp(t *testing.T) {
	var outage sourceOutage
	var partition policy.PartitionID
	now := time.Now()

	for range 3 {
		now = now.Add(sourceOutageMemory)
		outage.addEarlyFailure(partition, maxFailedFetchTime/2, now)
		if got := outage.fetchTimeout(partition, now); got != archivedFetchTimeout {
			t.Errorf("time-out after a single failure: got %v, want %v", got, archivedFetchTimeout)
		}
	}
}

// In a shutdown, the spool fetches no payload.
func TestQuickFailureSkipsNoLaterFetch(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(2, kgo.NoCompression())
	endOutage := r.failFetches(kerr.KafkaStorageError)
	r.start(map[string]any{"source": r.address(), "infer": true})
	r.policy.disableBackoff()
	r.loseBrokerDuringLastDelivery()
	r.expectPayloadKinds("unavailable")

	endOutage()
	r.policy.Lapsed(r.lapse(1, policy.DefaultDeliveryLimit))
	r.expectPayloadKinds("unavailable", "refetched")
}
