package redrive

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestPurgeNeedsConsent(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	newer := dead(3, nil)
	newer.Headers = append(newer.Headers, kgo.RecordHeader{Key: letter.HeaderVersion, Value: []byte("99")})
	r.put(dead(0, nil), dead(3, nil))
	r.discard()
	r.put(newer, &kgo.Record{Topic: "dlq.orders", Value: []byte("x")}, &kgo.Record{Topic: "dlq.orders", Value: []byte("x")})
	for _, group := range []string{"archive", "alerts", transactionalIDPrefix + "dlq.orders", "console-consumer-1"} {
		commitOffset(t, r.client, group, "dlq.orders")
	}
	commitOffset(t, r.client, "billing", "orders")

	wantRefusal := func(o PurgeOptions, want PurgeRefusedError) {
		t.Helper()
		want.Topic = "dlq.orders"
		for _, o.DryRun = range []bool{true, false} {
			_, err := Purge(t.Context(), o)
			if got, _ := errors.AsType[*PurgeRefusedError](err); !reflect.DeepEqual(got, &want) || len(r.records()) != 5 {
				t.Fatalf("got %v and %d records, want %+v and no change", err, len(r.records()), want)
			}
		}
	}
	o := r.options()
	wantRefusal(o, PurgeRefusedError{Groups: []string{"alerts", "archive"}, OtherRecords: 3})
	o.IgnoreGroups = true
	wantRefusal(o, PurgeRefusedError{OtherRecords: 3})
	o.IgnoreGroups, o.IgnoredGroups, o.MoveOtherRecords = false, []string{"archive"}, true
	wantRefusal(o, PurgeRefusedError{Groups: []string{"alerts"}})

	o.IgnoredGroups = []string{"archive", "alerts"}
	_, err := Purge(t.Context(), o)
	if records := r.records(); err != nil || values(records) != "3 x x" || len(records[1].Headers) > 0 {
		t.Errorf("got %v and the records %q, want the other records unchanged", err, values(records))
	}
}

func TestPurgeRefusesACompactedTopic(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	_, err := kadm.NewClient(r.client).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact,delete")}}, "dlq.orders")
	r.check(err)
	if _, err := Purge(t.Context(), r.options()); err == nil || !strings.Contains(err.Error(), "is compacted") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestPurgeChecksItsPermissionsFirst(t *testing.T) {
	t.Parallel()
	cluster := testkit.Broker(t, kfake.SeedTopics(3, "orders", "dlq.orders"), kfake.EnableSASL(), kfake.EnableACLs(),
		kfake.Superuser("PLAIN", "admin", "secret"), kfake.User("PLAIN", "operator", "secret"))
	as := func(user string) []kgo.Opt {
		return slices.Clip([]kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...),
			kgo.SASL(plain.Auth{User: user, Pass: "secret"}.AsMechanism())})
	}
	admin, err := kgo.NewClient(append(as("admin"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	r := &purgeRig{t: t, cluster: cluster, opts: as("admin"), client: admin}
	r.check(err)
	defer admin.Close()
	r.put(dead(0, nil), dead(3, nil))
	r.discard("offset=0")

	o := r.options()
	o.Client = as("operator")
	for _, step := range []struct {
		wantError, topic string
		grant            kadm.ACLOperation
	}{
		{"may not see", "dlq.orders", kadm.OpRead},
		{"lacks Write and Delete", "dlq.orders", kadm.OpWrite},
		{"lacks Delete", "dlq.orders", kadm.OpDelete},
		{"DescribeConfigs", "dlq.orders", kadm.OpDescribeConfigs},
		{"cannot work without the history", HistoryTopic, kadm.OpRead},
	} {
		if _, err := Purge(t.Context(), o); err == nil || !strings.Contains(err.Error(), step.wantError) || len(r.records()) != 2 {
			t.Fatalf("got %v and %d records, want %q and no change", err, len(r.records()), step.wantError)
		}
		acl := kadm.NewACLs().Allow("User:operator").AllowHosts().Topics(step.topic).Operations(step.grant).
			ResourcePatternType(kadm.ACLPatternLiteral)
		_, err := kadm.NewClient(admin).CreateACLs(t.Context(), acl)
		r.check(err)
	}

	var warnings string
	o.Warn = func(text string) { warnings += text }
	if _, err := Purge(t.Context(), o); err != nil || !strings.Contains(warnings, "cannot be seen") {
		t.Errorf("got %v and the warnings %q, want a purge that warns of hidden groups", err, warnings)
	}
	r.wantStates("billing/3=open")
}

func TestPurgeDeletesNothingIfAMoveFails(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(1, nil), dead(4, func(l *letter.Letter) { l.Source.Value = random(5000) }))
	r.discard("offset.in=0,1")
	_, err := kadm.NewClient(r.client).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "max.message.bytes", Value: new("2000")}}, "dlq.orders")
	r.check(err)

	if _, err := Purge(t.Context(), r.options()); !errors.Is(err, kerr.MessageTooLarge) {
		t.Errorf("got %v, want the refusal of the large dead letter", err)
	}
	r.wantStates("billing/0=discarded", "billing/1=discarded", "billing/4=open")
}

func TestPurgeDoesNotCutARecreatedTopic(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil))
	r.discard()

	o := r.options()
	o.Confirm = func(PurgeResult) error {
		r.check(errors.Join(r.cluster.DeleteTopic("dlq.orders"), r.cluster.CreateTopic("dlq.orders", 3, nil)))
		r.client.PurgeTopicsFromClient("dlq.orders")
		r.put(dead(3, nil), dead(6, nil))
		return nil
	}
	if _, err := Purge(t.Context(), o); err == nil {
		t.Error("got no error")
	}
	r.wantStates("billing/3=open", "billing/6=open")
}

// After an unclean leader election, the offsets that a purge has read can have other records.
func TestPurgeDoesNotCutRecordsThatItHasNotRead(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(1, nil))
	r.discard("offset=0")

	request := kmsg.NewPtrFetchRequest()
	other := kmsg.NewFetchRequestTopicPartition()
	other.Partition, other.PartitionMaxBytes = 1, 1<<20
	request.Topics = []kmsg.FetchRequestTopic{{
		Topic: "dlq.orders", TopicID: r.cluster.TopicInfo("dlq.orders").TopicID, Partitions: []kmsg.FetchRequestTopicPartition{other},
	}}
	fetched, err := request.RequestWith(t.Context(), r.client)
	r.check(err)
	otherBatch := fetched.Topics[0].Partitions[0].RecordBatches

	o := r.options()
	o.Confirm = func(PurgeResult) error {
		r.cluster.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			fetch := req.(*kmsg.FetchRequest)
			resp := fetch.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{
				Topic: fetch.Topics[0].Topic, TopicID: fetch.Topics[0].TopicID,
				Partitions: []kmsg.FetchResponseTopicPartition{{HighWatermark: 2, LastStableOffset: 2, RecordBatches: otherBatch}},
			}}
			return resp, nil, true
		})
		return nil
	}
	if _, err := Purge(t.Context(), o); !errors.Is(err, errPartitionChanged) {
		t.Errorf("got %v, want %v", err, errPartitionChanged)
	}
	r.wantStates("billing/0=discarded", "billing/1=open")
}

func TestPurgeRefusesUntilLettersBeforeAnOldPositionAreSettled(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(3, nil), dead(6, nil))
	r.discard("offset=0")
	var position kadm.Offsets
	position.AddOffset("dlq.orders", 0, 2, -1)
	r.check(kadm.NewClient(r.client).CommitAllOffsets(t.Context(), transactionalIDPrefix+"dlq.orders", position))

	o := r.options()
	o.IgnoreGroups = true
	_, err := Purge(t.Context(), o)
	if refusal, _ := errors.AsType[*PurgeRefusedError](err); refusal == nil || refusal.BeforeOldPosition != 1 {
		t.Fatalf("got %v, want a refusal for 1 dead letter", err)
	}
	r.wantStates("billing/0=discarded", "billing/3=unconfirmed", "billing/6=open")

	r.discard("state=unconfirmed")
	r.purge()
	r.wantStates("billing/6=open")
}
