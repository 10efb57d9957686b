package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestRequestErrors has a broker refuse a consumer. The metrics, the log and tail must name the error.
func TestRequestErrors(t *testing.T) {
	if gateway.Direct() {
		t.Skip("there is no audit log")
	}
	c := sharedCluster(t, secured)
	noError(t, c.Allow(t.Context(), attackRights()...))

	t.Run("read revoked", func(t *testing.T) {
		r := newAttackRig(t, c, "", "")
		r.keepPolling(t, alice)
		r.awaitSeries(t, "ackproxy_share_acks_total{")
		noError(t, c.Allow(t.Context(), kadm.NewACLs().Deny("User:"+alice).DenyHosts().Topics(r.topic).
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)))
		if e := r.awaitRefusal(t, "ShareFetch", "TOPIC_AUTHORIZATION_FAILED", r.group); e.Target.Topic != r.topic {
			t.Errorf("the line is about %+v", e.Target)
		}
	})
	t.Run("group full", func(t *testing.T) {
		const defaultMaxSize = 200
		r := newAttackRig(t, c, "", "")
		others, err := attack.Dial(c.Bootstrap(), alice)
		noError(t, err)
		defer others.Close()
		for i := range defaultMaxSize {
			noError(t, others.Join(attack.Member{Group: r.group, ID: fmt.Sprintf("%021dA", i)}, r.topic))
		}
		r.keepPolling(t, alice)
		if e := r.awaitRefusal(t, "ShareGroupHeartbeat", "GROUP_MAX_SIZE_REACHED", r.group); e.Requests.ErrorMessage == "" || e.Actor.MemberID == "" {
			t.Errorf("the line lacks the message or the member: %+v", e)
		}
	})
	t.Run("other type", func(t *testing.T) {
		r := newAttackRig(t, c, "", "")
		var offsets kadm.Offsets
		offsets.AddOffset(r.topic, 0, 1, -1)
		noError(t, c.Admin().CommitAllOffsets(t.Context(), r.group, offsets))
		r.keepPolling(t, alice)
		r.awaitRefusal(t, "ShareGroupHeartbeat", "GROUP_ID_NOT_FOUND", r.group)
	})
	t.Run("no right on group", func(t *testing.T) {
		r := newAttackRig(t, c, "", "")
		r.keepPolling(t, bob)
		r.awaitRefusal(t, "FindCoordinator", "GROUP_AUTHORIZATION_FAILED", "_unconfirmed")
	})
}

// keepPolling runs a consumer that accepts all records, until the test ends.
func (r *attackRig) keepPolling(t *testing.T, user string) {
	consumer, err := kgo.NewClient(kgo.WithContext(t.Context()), kgo.SeedBrokers(r.Bootstrap()), as(user), kgo.ClientID("pod-a"),
		kgo.ShareGroup(r.group), kgo.ConsumeTopics(r.topic), kgo.FetchMaxWait(500*time.Millisecond))
	noError(t, err)
	t.Cleanup(consumer.Close)
	go func() {
		for t.Context().Err() == nil {
			consumer.PollFetches(t.Context())
		}
	}()
}

// awaitSeries waits until a series that begins with prefix is above 0.
func (r *attackRig) awaitSeries(t *testing.T, prefix string) {
	t.Helper()
	noError(t, r.Until(within(t, time.Minute), prefix, func(ctx context.Context) bool {
		text, _ := r.Metrics(ctx)
		return slices.ContainsFunc(strings.Split(text, "\n"), func(line string) bool {
			return strings.HasPrefix(line, prefix) && !strings.HasSuffix(line, " 0")
		})
	}))
}

// awaitRefusal waits for an error in the metrics, stops the proxy, and returns the first line with that error.
func (r *attackRig) awaitRefusal(t *testing.T, api, name, groupLabel string) *event.Event {
	t.Helper()
	r.awaitSeries(t, fmt.Sprintf("ackproxy_share_request_errors_total{api=%q,error=%q,group=%q}", api, name, groupLabel))
	lines := audited(t, r.Gateway)
	i := slices.IndexFunc(lines, func(e *event.Event) bool { return e.Requests != nil && e.Requests.ErrorName == name })
	if i < 0 {
		t.Fatalf("no line has %s", name)
	}
	e := lines[i]
	if q := e.Requests; q.API != api || q.Count < 1 || q.Confirmed != (groupLabel == r.group) || e.Client() != "pod-a" || e.Target.Group != r.group {
		t.Errorf("%+v of %+v", q, e.Actor)
	}
	out, said, _ := fleetCommand(t, "tail", "--group", r.group, "--until", time.Now().Format(time.RFC3339Nano), r.Audit)
	if !strings.Contains(out, name) {
		t.Errorf("tail does not show %s: %s%s", name, out, said)
	}
	return e
}
