package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The users of the attacked brokers.
const (
	proxyUser = "ackproxy" // the policy's user: reads all topics, writes dlq.*
	alice     = "alice"    // the honest user: reads and writes orders-*, uses the groups alice-*
	bob       = "bob"      // knows that orders-* exist but may not read them; reads bob-* and dlq.*, uses the groups bob-*
	nobody    = "nobody"   // has no rights
	stranger  = ""         // has no credentials
)

// secured describes brokers with these users.
var secured = kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: 10 * time.Second, Users: strings.Join([]string{proxyUser, alice, bob, nobody}, ",")}

// attackers are the users that must not reach Alice's data.
var attackers = map[string]string{"without credentials": stranger, "without rights": nobody, "with rights on other topics": bob}

// TestAttack attacks Alice, her topics and her groups through ackproxy, on brokers with SASL and ACLs. A user gains no
// rights by going through ackproxy. Each case has its own gateway, topic and group.
func TestAttack(t *testing.T) {
	if gateway.Direct() {
		t.Skip("there is no ackproxy to attack")
	}
	c := sharedCluster(t, secured)
	if err := c.Allow(t.Context(), attackRights()...); err != nil {
		t.Fatal(err)
	}
	sockets := newAttackRig(t, c, "", "")
	sockets.unended(t)
	for _, one := range []struct {
		gain     string // what the attacker gains if the attack works
		run      func(*testing.T, *attackRig)
		settings string // settings of ackproxy
		letters  string // settings of the dead-letter policy; "": no policy
	}{
		{"reads records by way of dead letters", attackLetters, "", "create: {partitions: 1}"},
		{"reads records beside his own", attackBeside, "", "create: {partitions: 1}"},
		{"fills dead-letter topics", attackFill, "", "create: {partitions: 1}"},
		{"opens the breaker of another group", attackBreaker, "", "create: {partitions: 1}, breaker: {rate: 5, window: 1s, open: pass}"},
		{"keeps others from being served", attackMemory, "protocol: {max_buffered: 16MiB}", "create: {partitions: 1}"},
		{"keeps others from being served by not reading", attackUnread, "protocol: {max_buffered: 1MiB}", "create: {partitions: 1}"},
		{"hides acknowledgements", attackFlood, "", ""},
		{"fills the disk of the audit log", attackDisk, "", ""},
		{"acts under another name", attackPrincipal, "", "create: {partitions: 1}"},
		{"acts as another member", attackMemberID, "", "create: {partitions: 1}"},
		{"goes round the policies", attackPieces, "", "create: {partitions: 1}"},
		{"fills and forges what operators see", attackNames, "log: {format: text}", "create: {partitions: 1}"},
		{"fakes findings", attackFindings, "", ""},
		{"fakes hold times and expired locks", attackHolds, "", ""},
		{"learns what the broker does not tell", attackAnswers, "", "create: {partitions: 1}"},
	} {
		t.Run(one.gain, func(t *testing.T) { one.run(t, newAttackRig(t, c, one.settings, one.letters)) })
	}
	t.Run("borrows the credentials of kafka_client", func(t *testing.T) { attackBorrowedCredentials(t, c) })
	t.Run("learns the password as a second cluster", func(t *testing.T) { attackSecondCluster(t, c) })
	t.Run("holds sockets for ever", func(t *testing.T) { attackSockets(t, sockets) }) // takes a minute, as long as all other cases together
}

// attackRights returns the ACLs of the users.
func attackRights() []*kadm.ACLBuilder {
	allow := func(user string, names kadm.ACLPattern, do ...kadm.ACLOperation) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(names).Operations(do...)
	}
	const exact, prefix = kadm.ACLPatternLiteral, kadm.ACLPatternPrefixed
	return []*kadm.ACLBuilder{
		allow(proxyUser, exact, kadm.OpRead, kadm.OpDescribe, kadm.OpDescribeConfigs).Topics("*"),
		allow(proxyUser, exact, kadm.OpDescribe, kadm.OpDescribeConfigs).Groups("*").Clusters(),
		allow(proxyUser, prefix, kadm.OpWrite, kadm.OpCreate).Topics("dlq."),
		allow(alice, prefix, kadm.OpRead, kadm.OpWrite, kadm.OpDescribe).Topics("orders-"),
		allow(alice, prefix, kadm.OpRead, kadm.OpDescribe).Groups("alice-"),
		allow(bob, prefix, kadm.OpDescribe).Topics("orders-"),
		allow(bob, prefix, kadm.OpRead, kadm.OpDescribe).Topics("bob-", "dlq.").Groups("bob-"),
	}
}

// attackRig is what each case has: a gateway, and a topic and a group to attack.
type attackRig struct {
	*gateway.Gateway
	cluster      *kafka.Cluster
	topic, group string // Alice's
	id           [16]byte
	args         []string // flags that name the configuration
}

// attackRecords is the number of records in Alice's topic. All are in one partition.
const attackRecords = 50

func newAttackRig(t *testing.T, c *kafka.Cluster, settings, letters string) *attackRig {
	t.Helper()
	name := strings.ReplaceAll(t.Name()[strings.IndexByte(t.Name(), '/')+1:], "_", "-")
	r := &attackRig{cluster: c, topic: "orders-" + name, group: "alice-" + name}
	id, err := c.CreateTopic(t.Context(), r.topic, 1)
	if err != nil {
		t.Fatal(err)
	}
	r.id = id
	if err := c.ShareGroup(t.Context(), r.group, nil); err != nil {
		t.Fatal(err)
	}
	if err := c.Produce(t.Context(), r.topic, 1, attackRecords); err != nil {
		t.Fatal(err)
	}
	r.args = attackConfig(t, c, settings, letters)
	r.Gateway = proxy(t, c, gateway.Options{Args: r.args})
	return r
}

// attackConfig writes a configuration and returns the flags that name it. The policy forwards what it cannot handle:
// this lets most attacks through.
func attackConfig(t *testing.T, c *kafka.Cluster, settings, letters string) []string {
	t.Helper()
	d := dir(t)
	if letters != "" {
		password := filepath.Join(d, "password")
		if err := os.WriteFile(password, []byte(kafka.Password(proxyUser)), 0o600); err != nil {
			t.Fatal(err)
		}
		brokers := fmt.Sprintf("{bootstrap: [%q], sasl: {mechanism: SCRAM-SHA-256, username: %s, password_file: %q}}", c.Bootstrap(), proxyUser, password)
		settings += fmt.Sprintf("\npolicies: [{name: dlq, builtin: dlq, on_failure: forward, config: {cluster: %s, source: %s, %s}}]\n", brokers, brokers, letters)
	}
	path := filepath.Join(d, "ackproxy.yaml")
	if err := os.WriteFile(path, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--config", path}
}

// as returns the credentials of a user, for SCRAM.
func as(user string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: kafka.Password(user)}.AsSha256Mechanism())
}

// member connects a user and joins a group.
func (r *attackRig) member(t *testing.T, user, group, topic string) (*attack.Conn, *attack.Member) {
	t.Helper()
	m := &attack.Member{Group: group, ID: "AAAAAAAAAAAAAAAAAAAAAA"}
	c, err := attack.Dial(r.Bootstrap(), user)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Join(*m, topic); err != nil {
		t.Fatal(err)
	}
	return c, m
}

// rejects has Alice reject n records, the normal use of dead letters.
func (r *attackRig) rejects(t *testing.T, n int) []*kgo.Record {
	t.Helper()
	got, err := (deadletter.Consumer{Bootstrap: r.Bootstrap(), Group: r.group, Topic: r.topic, Poll: n, Opts: []kgo.Opt{as(alice)},
		Carrier: deadletter.OnShareAcknowledge}).Settle(within(t, 30*time.Second), n)
	if err != nil {
		t.Fatalf("Alice cannot reject her records: %v", err)
	}
	return got
}

// letters returns the ids of the dead letters of Alice's topic, in the order of the dead-letter topic.
func (r *attackRig) letters(t *testing.T) (ids []string) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	ends, err := r.cluster.Admin().ListEndOffsets(ctx, "dlq."+r.topic)
	if err != nil {
		t.Fatal(err)
	}
	end, ok := ends.Lookup("dlq."+r.topic, 0)
	if !ok || end.Err != nil || end.Offset == 0 {
		return nil
	}
	all, err := readAll(ctx, r.cluster, "dlq."+r.topic, end.Offset)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range all {
		id, _ := deadletter.Header(l, "ackproxy.dlq.id")
		ids = append(ids, id)
	}
	return ids
}

// awaitLetters is letters, once there are n or 10 s have passed. A dead letter that the broker does not confirm in time
// goes through the spool, and so arrives after its Reject.
func (r *attackRig) awaitLetters(t *testing.T, n int) (ids []string) {
	t.Helper()
	_ = testkit.Until(within(t, 10*time.Second), "dead letters", func(context.Context) bool {
		ids = r.letters(t)
		return len(ids) >= n
	}) // the caller says what is missing
	return ids
}

// readAll reads partition 0 of a topic up to an offset, with the rights of the test itself.
func readAll(ctx context.Context, c *kafka.Cluster, topic string, end int64) (all []*kgo.Record, err error) {
	cl := c.Client()
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}})
	defer cl.RemoveConsumePartitions(map[string][]int32{topic: {0}})
	for len(all) == 0 || all[len(all)-1].Offset+1 < end {
		fs := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		all = append(all, fs.Records()...)
	}
	return all, nil
}

// same sends a request as a user, directly and through ackproxy. Both answers must be the same; it returns that answer.
func (r *attackRig) same(t *testing.T, user string, q kmsg.Request) string {
	t.Helper()
	direct, err := attack.Told(r.cluster.Bootstrap(), user, q)
	if err != nil {
		t.Fatal(err)
	}
	through, err := attack.Told(r.Bootstrap(), user, q)
	if err != nil {
		t.Fatal(err)
	}
	if direct != through {
		t.Errorf("%s as %q: the broker says\n%.2000s\nand through ackproxy it is\n%.2000s", kmsg.NameForKey(q.Key()), user, direct, through)
	}
	return through
}

// letterID returns the id of the dead letter for a record of Alice's topic.
func letterID(r *attackRig, offset int64) string {
	return fmt.Sprintf("%s/%s/0/%d", r.group, r.uuid(), offset)
}

// uuid returns the id of Alice's topic as the audit shows it.
func (r *attackRig) uuid() string { return base64.RawURLEncoding.EncodeToString(r.id[:]) }
