package e2e

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestDeadLettersOnStrictBroker has a broker with OAuth, ACLs, and defaults that do not suit dead letters.
func TestDeadLettersOnStrictBroker(t *testing.T) {
	c := sharedCluster(t, kafka.Options{Version: kafka.Versions[0], Nodes: 1, Users: "guide,earlier,blind"}) // no other test has these users, so none shares the broker
	f := newDLQFixture(t, c)
	f.must(c.ShareGroup(f.ctx, f.topic+"-bounded-g", map[string]string{"share.delivery.count.limit": "8"})) // the broker refuses it after the restart
	f.must(c.Nodes[0].Reconfigure(f.ctx, "group.share.max.delivery.count.limit=5", "group.share.delivery.count.limit=3",
		"log.cleanup.policy=compact", "log.retention.bytes=1000", "log.segment.bytes=1048576"))
	literal := func(users ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow(users...).AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	all := func() *kadm.ACLBuilder { return literal("User:guide", "User:earlier", "User:blind") }
	prefixed := func() *kadm.ACLBuilder { return all().ResourcePatternType(kadm.ACLPatternPrefixed) }
	f.must(c.Allow(f.ctx, prefixed().Topics("dlq.").Operations(kadm.OpWrite, kadm.OpCreate), all().Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs),
		all().Groups("*").Clusters().Operations(kadm.OpDescribeConfigs),
		prefixed().TransactionalIDs("ackproxy-redrive.").Topics(f.topic).Operations(kadm.OpWrite),
		literal("User:guide", "User:blind").Topics(redriveHistory).Operations(kadm.OpWrite, kadm.OpCreate), literal("User:guide").Groups("*").Operations(kadm.OpDescribe)))
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		user, secret, _ := q.BasicAuth()
		if secret != "secret" || q.FormValue("grant_type") != "client_credentials" {
			http.Error(w, "", http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": %q, "expires_in": 3600}`, unsignedToken(user))
	}))
	defer tokens.Close()
	guide := fmt.Sprintf("token_url: %q, client_id: guide, client_secret_file: %s", tokens.URL, f.file("secret\n"))
	dlqCases(t, c, map[string]func(*dlqFixture){
		"bounded": func(f *dlqFixture) { f.startWithOAuth(guide); f.releasedAtLimit(5) },
		"default": func(f *dlqFixture) {
			f.startWithOAuth(guide)
			group(f.T, c, "g", nil)
			f.releasedAtLimit(3)
		},
		"created": func(f *dlqFixture) {
			f.startWithOAuth(guide, "max.message.bytes=10000000", "segment.bytes=100000000")
			f.keeps(randomRecord(3_000_000), 1)
			if out := f.redrive("", 0, "Replayed 1 "); strings.Contains(out, "warning") {
				f.Error(out)
			}
			f.redrive("--filter offset=0", 0, "Replayed 0 ")
		},
		"hidden-group": func(f *dlqFixture) {
			f.startWithOAuth("token_file: " + f.file(unsignedToken("blind")+"\n"))
			f.keeps(randomRecord(10), 1)
			f.join("other")
			f.redrive("--dry-run", 0, "Would replay 1 ", "groups that cannot be seen")
			f.produce(randomRecord(10))
			f.settle(f.join("failing"), 2, policy.Reject)
			f.read(f.dlq, 3)
			f.redrive("", 1, "other groups would repeat their work", f.topic+"-g.")
		},
		"no-history": func(f *dlqFixture) {
			f.startWithOAuth("token_file: " + f.file(unsignedToken("earlier")+"\n"))
			f.keeps(randomRecord(10), 1)
			f.redrive("", 1, "Write", redriveHistory)
			f.read(f.topic, 1)
		},
	})
}

func unsignedToken(user string) string {
	now, encode := time.Now().Unix(), base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":%q,"iat":%d,"exp":%d}`, user, now, now+3600)) + "."
}

// startWithOAuth is like start. Clients need no login, and the policy uses the listener with OAuth.
func (f *dlqFixture) startWithOAuth(login string, topicSettings ...string) {
	f.id = f.create(f.topic, append(topicSettings, "cleanup.policy=delete", "retention.bytes=-1")...)
	cluster := fmt.Sprintf("{bootstrap: [%s], tls: {ca: %s}, sasl: {mechanism: OAUTHBEARER, %s}}", f.cluster.At(kafka.SASLS), f.cluster.CAFile(), login)
	f.config = f.file(fmt.Sprintf("upstream: {tls: {enabled: true, ca: %s}}\n"+
		"policies: [{name: dlq, builtin: dlq, config: {create: {}, budget: 15s, cluster: %s, source: %[2]s}}]", f.cluster.CAFile(), cluster))
	f.proxy = proxy(f.T, f.cluster, gateway.Options{Upstream: f.cluster.At(kafka.TLS), Args: []string{"--config", f.config}})
}

// releasedAtLimit releases a record until the broker gives up on it, and expects one dead letter, for the last delivery.
func (f *dlqFixture) releasedAtLimit(limit int) {
	f.produce(kgo.StringRecord("v"))
	member := f.member(f.topic + "-g")
	for range limit {
		f.settle(member, 1, policy.Release)
	}
	testkit.Within(f.T, time.Minute, "the broker to give up", func() bool {
		lag, err := f.cluster.ShareLag(f.ctx, member.Group, f.topic, 1)
		return err == nil && lag == 0
	})
	if count, _ := deadletter.Header(f.read(f.dlq, 1)[0], "__dlq.errors.delivery.count"); count != fmt.Sprint(limit) {
		f.Errorf("a dead letter for delivery %s", count)
	}
}
