package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/inprocess"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// faultRig sends single requests through a proxy with faults, without the retries of a client library.
type faultRig struct {
	*testing.T
	cluster *kafka.Cluster
	conn    net.Conn
	topicID [16]byte
	oldest  bool // use the oldest versions that the broker has
}

const faultTopic = "faults"

func (r *faultRig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *faultRig) ask(clientID string, m kmsg.Request, oldest, newest int16) kmsg.Response {
	if m.SetVersion(newest); r.oldest {
		m.SetVersion(oldest)
	}
	r.check(r.conn.SetDeadline(time.Now().Add(2 * time.Minute)))
	_, err := r.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, m, 7))
	r.check(err)
	var size int32
	r.check(binary.Read(r.conn, binary.BigEndian, &size))
	frame, answer := make([]byte, size), m.ResponseKind()
	_, err = io.ReadFull(r.conn, frame)
	if r.check(err); m.IsFlexible() {
		frame = frame[1:]
	}
	r.check(answer.ReadFrom(frame[4:]))
	return answer
}

// produce writes a record to each partition, and returns the codes by partition.
func (r *faultRig) produce(clientID string, partitions int32) []int16 {
	record := kmsg.Record{Length: 7, Value: []byte("v")}
	batch := (&kmsg.RecordBatch{Length: 57, Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil)}).AppendTo(nil)
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	topic := kmsg.ProduceRequestTopic{Topic: faultTopic, TopicID: r.topicID}
	for p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	codes := slices.Repeat([]int16{999}, int(partitions))
	m := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 60000, Topics: []kmsg.ProduceRequestTopic{topic}}
	for _, p := range r.ask(clientID, m, 3, 13).(*kmsg.ProduceResponse).Topics[0].Partitions {
		codes[p.Partition] = p.ErrorCode
	}
	return codes
}

func (r *faultRig) end(partition int32) int64 {
	ends, err := r.cluster.Admin().ListEndOffsets(r.Context(), faultTopic)
	r.check(err)
	return ends[faultTopic][partition].Offset
}

// send sends a valid request, and returns the code in its answer and whether it has changed anything on the broker.
func (r *faultRig) send(api chaos.API, clientID string) (code int16, applied bool) {
	id := fmt.Sprint("faults-", time.Now().UnixNano())
	switch api {
	case chaos.Produce:
		before := r.end(0)
		return r.produce(clientID, 1)[0], r.end(0) > before
	case chaos.Metadata:
		m := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(faultTopic)}}}
		answer := r.ask(clientID, m, 1, 13).(*kmsg.MetadataResponse)
		if b := answer.Brokers[0]; fmt.Sprint(b.Host, ":", b.Port) == r.cluster.Bootstrap() {
			r.Error("the broker's own address has reached the client")
		}
		return answer.Topics[0].ErrorCode, false
	case chaos.FindCoordinator:
		answer := r.ask(clientID, &kmsg.FindCoordinatorRequest{CoordinatorKey: id, CoordinatorKeys: []string{id}}, 0, 6).(*kmsg.FindCoordinatorResponse)
		if r.oldest {
			return answer.ErrorCode, false
		}
		return answer.Coordinators[0].ErrorCode, false
	case chaos.InitProducerID:
		m := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60000, ProducerID: -1, ProducerEpoch: -1}
		return r.ask(clientID, m, 0, 5).(*kmsg.InitProducerIDResponse).ErrorCode, r.transactionState(id) != ""
	}
	producer, epoch := r.beginTransaction(id)
	m := &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch, Commit: true}
	return r.ask(clientID, m, 0, 5).(*kmsg.EndTxnResponse).ErrorCode, r.transactionState(id) != "Ongoing"
}

func (r *faultRig) beginTransaction(id string) (int64, int16) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Bootstrap()), kgo.TransactionalID(id))
	r.check(err)
	defer cl.Close()
	r.check(cl.BeginTransaction())
	r.check(cl.ProduceSync(r.Context(), &kgo.Record{Topic: faultTopic + "-txn"}).FirstErr())
	producer, epoch, err := cl.ProducerID(r.Context())
	r.check(err)
	return producer, epoch
}

func (r *faultRig) transactionState(id string) string {
	all, err := r.cluster.Admin().ListTransactions(r.Context(), nil, nil)
	r.check(err)
	return all[id].State
}

// TestChaosOtherAPIs injects each error of each API outside share groups, in the oldest and the newest version.
func TestChaosOtherAPIs(t *testing.T) {
	r := &faultRig{T: t, cluster: sharedCluster(t, oneBroker)}
	chain, err := policy.NewChain()
	r.check(err)
	for _, topic := range []string{faultTopic + "-txn", faultTopic} {
		r.topicID, err = r.cluster.CreateTopic(t.Context(), topic, 2)
		r.check(err)
	}
	p, err := inprocess.Start([]string{r.cluster.Bootstrap()}, t.TempDir(), chain)
	r.check(err)
	defer p.Stop()
	r.conn, err = net.Dial("tcp", p.Bootstrap)
	r.check(err)
	defer r.conn.Close()
	r.beginTransaction("creates-the-coordinator")
	arm := func(format string, args ...any) func() {
		s, m := chaos.ParseWithPlaces(fmt.Appendf(nil, "rules: [{name: a, "+format+"}]", args...))
		r.check(m.Err())
		leave, err := chain.Invite(policy.Member{Policy: chaos.New(s, chaos.Options{})})
		r.check(err)
		return leave
	}
	codes := slices.DeleteFunc(chaos.Codes(), func(c chaos.Code) bool { return c.API <= chaos.ShareGroupHeartbeat })
	t.Logf("%d errors and phases", len(codes))
	for _, r.oldest = range []bool{false, true} {
		for _, c := range codes {
			leave := arm("match: {api: %s, client_id: victim}, phase: %s, do: {error: %s}", c.API, c.Phase, c.Name)
			r.compare(c)
			leave()
		}
		leave, before := arm("match: {api: Produce, topic: %s, partitions: 0}, do: {error: NOT_ENOUGH_REPLICAS}", faultTopic), []int64{r.end(0), r.end(1)}
		if got := r.produce("victim", 2); !slices.Equal(got, []int16{19, 0}) || r.end(0) != before[0] || r.end(1) != before[1]+1 {
			t.Errorf("one of two partitions: codes %v, offsets from %v to %d and %d", got, before, r.end(0), r.end(1))
		}
		leave()
	}
}

func (r *faultRig) compare(c chaos.Code) {
	writes := c.API != chaos.Metadata && c.API != chaos.FindCoordinator
	code, applied := r.send(c.API, "victim")
	name := strings.Replace(fmt.Sprint(kerr.ErrorForCode(code)), "NOT_LEADER_FOR_PARTITION", "NOT_LEADER_OR_FOLLOWER", 1)
	if !strings.HasPrefix(name, c.Name+":") || applied != (writes && c.Phase == chaos.OnResponse) {
		r.Errorf("%v, oldest %t: the victim got %s, applied %t", c, r.oldest, name, applied)
	}
	if code, applied := r.send(c.API, "bystander"); code != 0 || applied != writes {
		r.Errorf("%v, oldest %t: the bystander got %d, applied %t", c, r.oldest, code, applied)
	}
}

// TestChaosJavaProducer arms a running proxy. Java's producer reports the injected error of each API.
func TestChaosJavaProducer(t *testing.T) {
	testenv.BeforeRelease(t, "a Java producer")
	r := &faultRig{T: t, cluster: sharedCluster(t, oneBroker)}
	_, err := r.cluster.CreateTopic(t.Context(), "faults-java", 1)
	r.check(err)
	jars, err := kafka.Jars(t.Context(), kafka.Versions[0])
	r.check(err)
	ackproxy, err := gateway.Program()
	r.check(err)
	g, rules := proxy(t, r.cluster, gateway.Options{Args: []string{"--allow-chaos"}}), "rules:\n"
	args, want := []string{"-XX:TieredStopAtLevel=1", "-cp", jars + "/*", "testdata/Transaction.java", g.Bootstrap(), "faults-java", "bystander"}, "bystander: ok\n"
	for _, c := range [][3]string{
		{"Produce", "INVALID_TIMESTAMP", "InvalidTimestamp"}, {"Metadata", "TOPIC_AUTHORIZATION_FAILED", "TopicAuthorization"},
		{"FindCoordinator", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "TransactionalIdAuthorization"},
		{"InitProducerId", "PRODUCER_FENCED", "ProducerFenced"}, {"EndTxn", "INVALID_TXN_STATE", "InvalidTxnState"},
	} {
		rules += fmt.Sprintf("- {name: %s, match: {api: %[1]s, client_id: %[1]s}, do: {error: %s}}\n", c[0], c[1])
		args, want = append(args, c[0]), want+c[0]+": "+c[2]+"Exception\n"
	}
	file := filepath.Join(t.TempDir(), "faults.yaml")
	r.check(os.WriteFile(file, []byte(rules), 0o600))
	r.check(kafka.Run(t.Context(), ackproxy, "chaos", "arm", file, "--for", "10m", "--ratio", "1", "--admin", g.Admin))
	if out, err := exec.CommandContext(t.Context(), "java", args...).Output(); err != nil || !strings.HasSuffix(string(out), want) {
		t.Errorf("%v:\n%s\nwant\n%s", err, out, want)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r.check(g.Until(ctx, "the audit line of the refused EndTxn", func(context.Context) bool {
		log, _ := os.ReadFile(g.Audit)
		return strings.Contains(string(log), `"state":"not_sent","scope":"request","answered_by":"proxy","error_code":48`)
	}))
}

// TestChaosTestUpstream runs "chaos test" on a real broker, which tells in another way that records are settled.
func TestChaosTestUpstream(t *testing.T) {
	r, consumer := &faultRig{T: t, cluster: sharedCluster(t, oneBroker)}, filepath.Join(t.TempDir(), "consumer")
	ackproxy, err := gateway.Program()
	r.check(err)
	r.check(testenv.Go(t, "build", "-buildvcs=false", "-o", consumer, "./chaos/consumer").Run())
	for bug, c := range map[string][2]string{"none": {"consumer-crash poison-record", "=== summary"}, "releases-all": {"poison-record", "200 archived"}} {
		t.Run(bug, func(t *testing.T) {
			t.Parallel()
			name := "chaos-" + bug
			if err := r.cluster.ShareGroup(t.Context(), name, map[string]string{"share.record.lock.duration.ms": "5000", "share.heartbeat.interval.ms": "1000"}); err != nil {
				t.Fatal(err)
			}
			args := append(strings.Fields("chaos test --strict "+c[0]), "--upstream", r.cluster.Bootstrap(), "--topic", name, "--group", name, "--", consumer, "-name", name, "-bug", bug)
			out, err := exec.CommandContext(t.Context(), ackproxy, args...).CombinedOutput()
			if (err == nil) != (bug == "none") || !strings.Contains(string(out), c[1]) || !strings.Contains(string(out), "ok      all records are settled") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
