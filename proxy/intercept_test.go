package proxy

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// intercepting starts a broker with the topics a and b, and a proxy with one rule.
func intercepting(t *testing.T, rule string, src source) *Server {
	c, _, s := struck(t, "rules: [{name: none, do: {delay: 1ms}}]", src,
		kfake.BrokerConfigs(map[string]string{"message.max.bytes": "10000000"}))
	c.leave()
	arm(t, s.cfg.Policies, "rules: [{name: a, "+rule+"}]", s)
	return s
}

// TestInterceptProduce refuses the records of one topic at each size. Requests beyond the limit pass.
func TestInterceptProduce(t *testing.T) {
	t.Parallel()
	for name, src := range sources {
		t.Run(name, func(t *testing.T) {
			s := intercepting(t, "match: {api: Produce, topic: a}, do: {error: INVALID_RECORD}", src)
			cl := client(t, kgo.SeedBrokers(s.Addr()), kgo.ProducerBatchMaxBytes(2*maxInterceptedBytes),
				kgo.DisableIdempotentWrite())
			for i, size := range []int{1, 2 * relay.BufferSize, 1 << 20, maxInterceptedBytes} {
				value := make([]byte, size)
				rand.Read(value)
				for _, r := range cl.ProduceSync(t.Context(), &kgo.Record{Topic: "a", Value: value},
					&kgo.Record{Topic: "b", Value: value}) {
					if r.Record.Topic == "a" && size < maxInterceptedBytes {
						if !errors.Is(r.Err, kerr.InvalidRecord) {
							t.Errorf("produce of %d bytes: got %v, want INVALID_RECORD", size, r.Err)
						}
					} else if want := map[string]int{"a": struckRecords,
						"b": struckRecords + i}[r.Record.Topic]; r.Err != nil || r.Record.Offset != int64(want) {
						t.Errorf("produce of %d bytes to %s: got offset %d and error %v, want offset %d",
							size, r.Record.Topic, r.Record.Offset, r.Err, want)
					}
				}
			}
		})
	}
}

// TestInterceptAnyAPI delays and disconnects in both phases, with APIs whose answers take different paths.
func TestInterceptAnyAPI(t *testing.T) {
	t.Parallel()
	const delay = 20 * time.Millisecond
	for name, src := range sources {
		t.Run(name, func(t *testing.T) {
			for _, phase := range []string{"request", "response"} {
				for do, answered := range map[string]bool{"delay: " + delay.String(): true, "disconnect: true": false} {
					s := intercepting(t,
						fmt.Sprintf("match: {api: [ApiVersions, ListGroups, Fetch, Metadata]}, phase: %s, do: {%s}",
							phase, do), src)
					for m, version := range map[kmsg.Request]int16{
						kmsg.NewPtrApiVersionsRequest(): 0,
						kmsg.NewPtrListGroupsRequest():  4,
						kmsg.NewPtrFetchRequest():       16,
						kmsg.NewPtrMetadataRequest():    12,
					} {
						conn, began := dial(t, s), time.Now()
						if _, err := conn.Write(request(m, version, 5)); err != nil {
							t.Fatal(err)
						}
						if frame, err := readFrame(conn); (err == nil) != answered ||
							answered && (idOf(frame, true) != 5 || time.Since(began) < delay) {
							t.Errorf("%T, %s, %s: got error %v after %v, want answered = %v, delay %v",
								m, phase, do, err, time.Since(began), answered, delay)
						}
					}
				}
			}
		})
	}
}

func TestUnarmedHoldsNothing(t *testing.T) {
	t.Parallel()
	chain, _ := policy.NewChain()
	leave := arm(t, chain, "rules: [{name: a, match: {api: Produce}, do: {delay: 1s}}]", new(Server))
	if chain.Interceptor(0) == nil || chain.Interceptor(3) != nil || chain.Interceptor(256) != nil {
		t.Error("the rule names Produce, and nothing else")
	}
	if leave(); chain.Interceptor(0) != nil {
		t.Error("Produce is still held")
	}
}
