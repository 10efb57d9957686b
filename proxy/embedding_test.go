package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/proxy"
)

// uncomparable would make == panic.
type uncomparable struct {
	*noRetries
	_ []int
}

func TestEmbeddedPolicyObservesOnce(t *testing.T) {
	for _, isListed := range []bool{false, true} {
		broker, config := startBroker()
		defer broker.Close()

		mine := uncomparable{noRetries: new(noRetries)}
		config.Policies = must(policy.NewChain(policy.Member{Policy: mine}))
		if isListed {
			config.Observers = []policy.Observer{mine}
		}
		server := must(proxy.New(config))
		go server.Serve(t.Context())

		err := acknowledgeOneRecord(t.Context(), server.Addr(), kgo.AckRelease)
		err = errors.Join(err, server.Shutdown(t.Context()))
		if got := mine.rejected.Load(); err != nil || got != 1 {
			t.Errorf("listed as an observer=%v: got %d Rejects and the error %v, want 1", isListed, got, err)
		}
	}
}

// Nothing connects the policy and the auditor but the proxy.
func TestEmbeddedDLQKeepsTheRecordOfACrashingConsumer(t *testing.T) {
	broker, config := startBroker()
	defer broker.Close()
	broker.SetGroupConfigs("billing", map[string]string{
		"share.auto.offset.reset":    "earliest",
		"share.delivery.count.limit": "2",
	})

	var auditLog bytes.Buffer
	auditor := must(audit.New(audit.Config{Sinks: []audit.Sink{{Type: audit.Writer, W: &auditLog}}}))
	deps := dlq.Deps{Upstream: &dlq.Upstream{Bootstrap: config.Upstream}, StateDir: t.TempDir()}
	deadLetters := must(dlq.New(t.Context(), "dlq", []byte(`{"group": {"delivery_limit": 2}}`), deps))
	config.Policies = must(policy.NewChain(policy.Member{Policy: deadLetters}))
	config.Observers = []policy.Observer{auditor}
	server := must(proxy.New(config))
	go server.Serve(t.Context())

	for attempt := range 2 {
		ctx, crash := context.WithCancel(t.Context())
		dial := func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err == nil {
				context.AfterFunc(ctx, func() { conn.Close() })
			}
			return conn, err
		}
		consumer := must(kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.Dialer(dial), kgo.WithContext(ctx),
			kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(100*time.Millisecond)))
		if attempt == 0 {
			must(consumer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).First())
		}
		consumer.PollRecords(t.Context(), 1)
		crash()
		defer consumer.Close()
	}

	testkit.Eventually(t, "a dead letter", func() bool { return broker.PartitionInfo("dlq.orders", 0).HighWatermark > 0 })
	if err := errors.Join(server.Shutdown(t.Context()), deadLetters.Close(), auditor.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"topic":"orders"`, `"topic":"dlq.orders"`} {
		if got := auditLog.String(); !strings.Contains(got, want) || strings.Contains(got, `"topic":null`) {
			t.Errorf("got this audit log, want %s and no event without a topic:\n%s", want, got)
		}
	}
}

func TestDLQThatOnlyObservesIsRefused(t *testing.T) {
	broker, config := startBroker()
	defer broker.Close()
	deps := dlq.Deps{Upstream: &dlq.Upstream{Bootstrap: config.Upstream}, StateDir: t.TempDir()}
	deadLetters := must(dlq.New(t.Context(), "dlq", nil, deps))
	defer deadLetters.Close()

	config.Observers = []policy.Observer{deadLetters}
	if _, err := proxy.New(config); err == nil || !strings.Contains(err.Error(), "must be in the chain") {
		t.Errorf("got the error %v, want one that names the chain", err)
	}

	config.Policies = must(policy.NewChain(policy.Member{Policy: deadLetters}))
	must(proxy.New(config)).Shutdown(t.Context())
}

// tellsLimit fails with the delivery limit of the request.
type tellsLimit struct{ noRetries }

func (*tellsLimit) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{}, fmt.Errorf("the limit is %d", r.DeliveryLimit.Count)
}

func TestEmbeddedPolicyKnowsTheLimitAndItsFailureIsLogged(t *testing.T) {
	broker, config := startBroker()
	defer broker.Close()

	var log bytes.Buffer
	config.Log = zerolog.New(zerolog.SyncWriter(&log))
	config.Policies = must(policy.NewChain(policy.Member{Policy: new(tellsLimit)}))
	server := must(proxy.New(config))
	go server.Serve(t.Context())

	err := acknowledgeOneRecord(t.Context(), server.Addr(), kgo.AckAccept)
	if err := errors.Join(err, server.Shutdown(t.Context())); err != nil || !strings.Contains(log.String(), "the limit is 5") {
		t.Errorf("got the error %v and this log, want the policy's error with the assumed limit:\n%s", err, &log)
	}
}
