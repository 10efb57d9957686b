//go:build slowbrokers

package e2e

import (
	"flag"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

var baselineProgram = flag.String("baseline-program", "",
	"another ackproxy binary, whose figures TestSlowBrokersCutOff only prints")

const (
	cutOffBroker, healthyBroker    = 1, 2
	cutOffMembers, recordsOfMember = 5, 4
	shortCutOff, longCutOff        = 30 * time.Second, 3 * time.Minute
)

// A proxy loses one of three brokers while members hold last deliveries from it. Each record gets a dead letter, and
// after a short outage each has its payload. The test prints how long other dead letters for the same topic wait.
func TestSlowBrokersCutOff(t *testing.T) {
	cluster, err := kafka.Boot(within(t, 10*time.Minute), threeBrokers)
	noError(t, err)
	t.Cleanup(func() { cluster.Close() })

	variants := map[string]cutOffProxy{
		"builtin": {program: *slowProgram, policy: "builtin: dlq"},
		"stock":   {program: *slowProgram, policy: "plugin: {stock: dlq}"},
	}
	if *baselineProgram != "" {
		variants["baseline"] = cutOffProxy{program: *baselineProgram, policy: "builtin: dlq"}
	}

	cases := map[string]func(*dlqFixture){}
	for name, variant := range variants {
		for _, length := range []time.Duration{shortCutOff, longCutOff} {
			for _, fault := range []string{"silent", "refusing"} {
				cases[fmt.Sprint(name, "-", fault, "-", length)] = func(f *dlqFixture) {
					f.ctx = within(f.T, 15*time.Minute)
					got := newCutOffRig(f, variant).run(length, fault == "refusing")
					f.Logf("%d dead letters with payload, %d without; %d others waited at most %v",
						got.complete, got.bare, got.others, got.longestDelay.Round(100*time.Millisecond))
					if name != "baseline" && length == shortCutOff && got.bare > 0 {
						f.Errorf("got %d dead letters without payload, want none", got.bare)
					}
				}
			}
		}
	}
	dlqCases(t, cluster, cases)
}

type cutOffProxy struct{ program, policy string }

// cutOffRig is a proxy that reaches one broker through a relay of its own.
type cutOffRig struct {
	*dlqFixture
	relay *slowrelay.Relay
	group string
	other string // a topic on a healthy broker, with the same dead-letter topic
	ids   map[string][16]byte
}

type cutOffResult struct {
	complete, bare, others int
	longestDelay           time.Duration
}

func newCutOffRig(f *dlqFixture, variant cutOffProxy) *cutOffRig {
	slowStarts.Lock()
	defer slowStarts.Unlock()

	r := &cutOffRig{dlqFixture: f, other: f.topic + "-other", ids: map[string][16]byte{}}
	r.group = group(f.T, f.cluster, "g", map[string]string{
		"share.delivery.count.limit":    "2",
		"share.record.lock.duration.ms": "60000",
	})
	for topic, leader := range map[string]int32{f.topic: cutOffBroker, r.other: healthyBroker, f.dlq: healthyBroker} {
		id, err := f.cluster.CreateTopic(f.ctx, topic, 1)
		f.must(err)
		r.ids[topic] = id
		if current, _ := f.cluster.Leader(f.ctx, topic, 0); current != leader {
			f.must(f.cluster.MoveLeader(f.ctx, topic, 0, leader))
		}
	}

	r.listen(testkit.UnusedAddress(f.T))
	config := f.file(fmt.Sprintf("upstream: {nodes: {%d: %q}}\nstate: {dir: %s}\n"+
		"policies: [{name: dlq, %s, config: {infer: true, topic: %s}}]",
		cutOffBroker, r.relay.Addr(), dir(f.T), variant.policy, f.dlq))
	f.proxy = proxy(f.T, f.cluster, gateway.Options{
		Upstream: f.cluster.Nodes[healthyBroker-1].Client(),
		Program:  variant.program,
		Args:     []string{"--config", config},
	})
	r.awaitAssignment()
	return r
}

func (r *cutOffRig) listen(address string) {
	relay, err := slowrelay.Listen(address, r.cluster.Nodes[cutOffBroker-1].Client(), nil)
	r.must(err)
	r.Cleanup(relay.Close)
	r.relay = relay
}

// awaitAssignment makes the brokers create the group's state for both topics.
func (r *cutOffRig) awaitAssignment() {
	heartbeat := kmsg.NewPtrShareGroupHeartbeatRequest()
	heartbeat.GroupID = r.group
	heartbeat.MemberID = "AAAAAAAAAAAAAAAAAAAAAA"
	heartbeat.SubscribedTopicNames = []string{r.topic, r.other}
	testkit.Within(r.T, 2*time.Minute, "an assignment", func() bool {
		response, err := heartbeat.RequestWith(r.ctx, r.cluster.Client())
		return err == nil && response.Assignment != nil && len(response.Assignment.TopicPartitions) == 2
	})
}

// connect returns a member that fetches a topic from a broker, through the proxy.
func (r *cutOffRig) connect(topic string, broker int, number int) *outage.Hand {
	address := net.JoinHostPort(gateway.Host, strconv.Itoa(r.proxy.Port+1+broker))
	member := outage.NewHand(address, r.group, r.ids[topic])
	member.ID = fmt.Sprintf("%021dA", number)
	r.must(member.Dial())
	r.must(member.SetDeadline(time.Time{}))
	r.Cleanup(func() { member.Close() })
	_, err := member.Ask(&kmsg.MetadataRequest{Version: 12}) // as clients do, so that the proxy has the names of topics
	r.must(err)
	return member
}

func (r *cutOffRig) acknowledgeRange(member *outage.Hand, first, last int64, kind int8) {
	x, err := member.Acknowledge(attack.Ack{First: first, Last: last, Types: []int8{kind}})
	r.must(err)
	for _, code := range x.Codes {
		if code != 0 {
			r.Fatalf("the acknowledgement of %d to %d got the error %d, want none", first, last, code)
		}
	}
}

func (r *cutOffRig) holdLastDeliveries(producer *kgo.Client) {
	for i := range cutOffMembers {
		var records []*kgo.Record
		for range recordsOfMember {
			records = append(records, kgo.StringRecord("held"))
		}
		r.must(producer.ProduceSync(r.ctx, records...).FirstErr())

		member := r.connect(r.topic, cutOffBroker, i)
		first := int64(i * recordsOfMember)
		r.fetch(member, recordsOfMember)
		r.acknowledgeRange(member, first, first+recordsOfMember-1, int8(kgo.AckRelease))
		r.fetch(member, recordsOfMember)

		go func() { // a client closes a connection that its peer has closed
			_, _ = io.Copy(io.Discard, member.Conn)
			member.Close()
		}()
	}
}

// run cuts the broker off, and rejects a record of the other topic each second until all dead letters have arrived.
func (r *cutOffRig) run(length time.Duration, refuses bool) cutOffResult {
	producer := r.producer()
	other := r.connect(r.other, healthyBroker, cutOffMembers)
	tally := r.startTally()
	r.holdLastDeliveries(producer)

	end := time.Now().Add(length)
	if refuses {
		r.relay.Close()
	} else {
		r.relay.SetDelays(slowrelay.Delays{StalledUntil: end})
		r.relay.CloseConnections()
	}

	rejects := 0
	hasAllHeld := func() bool {
		got := tally()
		return got.complete+got.bare >= cutOffMembers*recordsOfMember
	}
	for time.Now().Before(end) || refuses || !hasAllHeld() {
		if refuses && time.Now().After(end) {
			r.listen(r.relay.Addr())
			refuses = false
		}

		record := &kgo.Record{Topic: r.other, Value: []byte(time.Now().Format(time.RFC3339Nano))}
		r.must(producer.ProduceSync(r.ctx, record).FirstErr())
		r.fetch(other, 1)
		r.acknowledgeRange(other, record.Offset, record.Offset, int8(kgo.AckReject))
		rejects++
		r.must(kafka.Sleep(r.ctx, time.Second))
	}

	testkit.Within(r.T, 3*time.Minute, "the dead letters of the other topic", func() bool {
		return tally().others >= rejects
	})
	return tally()
}

// startTally reads the dead letters as they arrive. Each record of the other topic has the time when it was produced.
func (r *cutOffRig) startTally() (current func() cutOffResult) {
	consumer := r.producer(kgo.ConsumeTopics(r.dlq))
	var mu sync.Mutex
	var result cutOffResult
	count := func(deadLetter *kgo.Record) {
		mu.Lock()
		defer mu.Unlock()
		switch origin, _ := deadletter.Header(deadLetter, "__dlq.errors.topic"); {
		case origin == r.other:
			producedAt, _ := time.Parse(time.RFC3339Nano, string(deadLetter.Value))
			result.others++
			result.longestDelay = max(result.longestDelay, time.Since(producedAt))
		case string(deadLetter.Value) == "held":
			result.complete++
		default:
			result.bare++
		}
	}

	go func() {
		for r.Context().Err() == nil {
			consumer.PollFetches(r.Context()).EachRecord(count)
		}
	}()
	return func() cutOffResult {
		mu.Lock()
		defer mu.Unlock()
		return result
	}
}
