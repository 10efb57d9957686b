package dlq

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	checkedRetryTopic = "retry.billing.orders"
	toRetryTopic      = `{to: "retry.{group}.{topic}"}`
)

// The ACLs of the roles, as in "topic orders Read". A name that ends with * is a prefix.
var (
	proxyACLs = []string{
		"topic orders Read", "topic dlq.orders Write", "topic dlq.orders Read", "topic " + checkedRetryTopic + " Read",
		"topic ackproxy-scheduled.dlq.orders Write", "topic ackproxy-scheduled.dlq.orders Create",
		"group billing Describe", "group billing DescribeConfigs", "cluster kafka-cluster DescribeConfigs",
	}
	schedulerACLs = []string{
		"topic ackproxy-scheduled.dlq.orders Read", "topic ackproxy-scheduled.dlq.orders Delete",
		"topic orders Write", "topic orders DescribeConfigs",
		"topic ackproxy-redrive.history Read", "topic ackproxy-redrive.history Write",
		"topic ackproxy-redrive.history Create", "topic ackproxy-redrive.history DescribeConfigs",
		"transactionalid ackproxy-redrive.scheduler.* Write", "group ackproxy-redrive.scheduler.* Read", "group * Describe",
	}
)

// retryCheckRig is a cluster with ACLs, in which the group billing reads orders.
type retryCheckRig struct {
	t        *testing.T
	cluster  *kfake.Cluster
	password string
}

func newRetryCheckRig(t *testing.T, aclsByUser map[string][]string) *retryCheckRig {
	options := []kfake.Opt{
		kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "root", "p"), kfake.SeedTopics(1, "orders"),
	}
	for user, texts := range aclsByUser {
		var acls []kfake.ACL
		for _, text := range texts {
			words := strings.Fields(text)
			acl := kfake.ACL{Name: words[1], Pattern: kmsg.ACLResourcePatternTypeLiteral, Allow: true}
			acl.Resource, _ = kmsg.ParseACLResourceType(words[0])
			acl.Operation, _ = kmsg.ParseACLOperation(words[2])
			if prefix, isPrefix := strings.CutSuffix(acl.Name, "*"); isPrefix && prefix != "" {
				acl.Name = prefix
				acl.Pattern = kmsg.ACLResourcePatternTypePrefixed
			}
			acls = append(acls, acl)
		}
		options = append(options, kfake.User("PLAIN", user, "p", acls...))
	}

	r := &retryCheckRig{t: t, cluster: testkit.Broker(t, options...), password: filepath.Join(t.TempDir(), "password")}
	if err := os.WriteFile(r.password, []byte("p"), 0o600); err != nil {
		t.Fatal(err)
	}
	return r
}

// join starts a member, and waits until its group has a start offset in each topic.
func (r *retryCheckRig) join(group string, topics ...string) *kgo.Client {
	member, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.ListenAddrs()...), kgo.ShareGroup(group),
		kgo.ConsumeTopics(topics...), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.SASL(plain.Auth{User: "root", Pass: "p"}.AsMechanism()))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(member.Close)

	testkit.Eventually(r.t, "the start offsets of "+group, func() bool {
		offsets, _ := kadm.NewClient(member).DescribeShareGroupOffsets(r.t.Context(), group)
		return !slices.ContainsFunc(topics, func(topic string) bool {
			at, has := offsets[group].Offsets[topic][0]
			return r.cluster.TopicInfo(topic) != nil && (!has || at.StartOffset < 0)
		})
	})
	return member
}

// want checks the settings as a user. An empty problem means none.
func (r *retryCheckRig) want(user, settings, problem string) {
	r.t.Helper()
	c, err := Parse(fmt.Appendf(nil, "{cluster: {bootstrap: [%q], sasl: {mechanism: PLAIN, username: %q, password_file: %q}}, %s}",
		r.cluster.ListenAddrs()[0], user, r.password, settings))
	if err != nil {
		r.t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	notes, err := c.CheckRetry(ctx, nil)
	if (err == nil) != (problem == "") || !strings.Contains(fmt.Sprint(err), problem) {
		r.t.Errorf("%s, %s: got the problems %q and the notes %v, want %q", user, settings, fmt.Sprint(err), notes, problem)
	}
}

func aclsWithout(omitted string, roles ...[]string) []string {
	return slices.DeleteFunc(slices.Concat(roles...), func(acl string) bool { return acl == omitted })
}

func TestCheckRetryNamesEachMissingACL(t *testing.T) {
	t.Parallel()
	const scheduled = "ackproxy-scheduled.dlq.orders"
	problems := map[string]string{
		"nothing":                        "",
		"topic " + scheduled + " Write":  scheduled + ": the proxy lacks Write",
		"topic " + scheduled + " Create": scheduled + ": there is no such topic, and the proxy lacks Create",
		"topic " + scheduled + " Read":   scheduled + ": the scheduler lacks Read",
		"topic " + scheduled + " Delete": scheduled + ": the scheduler lacks Delete",
		"topic dlq.orders Read":          "dlq.orders: the scheduler lacks Read",
		"topic orders Write":             "orders: the scheduler lacks Write",
		"topic orders DescribeConfigs":   "orders: the scheduler lacks DescribeConfigs",
		"group * Describe":               "the scheduler lacks Describe on all groups",

		"topic ackproxy-redrive.history Write":               "history: the scheduler lacks Write",
		"topic ackproxy-redrive.history Create":              "history: there is no such topic, and the scheduler lacks Create",
		"group ackproxy-redrive.scheduler.* Read":            "lacks Read on the group ackproxy-redrive.scheduler.",
		"transactionalid ackproxy-redrive.scheduler.* Write": "lacks Write on the transactional ids",
	}

	users := map[string][]string{"sidecar": proxyACLs}
	omissions := slices.Sorted(maps.Keys(problems))
	for i, omitted := range omissions {
		users[fmt.Sprint("user-", i)] = aclsWithout(omitted, proxyACLs, schedulerACLs)
	}
	r := newRetryCheckRig(t, users)

	for _, hasMember := range []bool{false, true} {
		if hasMember {
			r.join("billing", "orders")
		}
		for i, omitted := range omissions {
			r.want(fmt.Sprint("user-", i), "retry: {to: source}", problems[omitted])
		}
		r.want("sidecar", "retry: {to: source, scheduler: false}", "")
		r.want("sidecar", "retry: {to: source}", "the scheduler lacks")
		r.want("sidecar", "", "")
	}
}

func TestCheckRetryOfARetryTopic(t *testing.T) {
	t.Parallel()
	const asSidecar = `retry: {to: "retry.{group}.{topic}", scheduler: false}`
	r := newRetryCheckRig(t, map[string][]string{
		"sidecar": proxyACLs,
		"blind":   aclsWithout("topic "+checkedRetryTopic+" Read", proxyACLs),
	})

	member := r.join("billing", "orders")
	r.want("root", "retry: "+toRetryTopic, `group "billing" reads orders, but does not subscribe to `+checkedRetryTopic)
	r.want("root", "retry: "+toRetryTopic+", rules: [{match: {group: billing}, retry: false}]", "")
	r.want("root", "rules: [{match: {group: bill*}, retry: "+toRetryTopic+"}]", "rules[0].retry: ")
	member.Close()

	member = r.join("billing", "orders", checkedRetryTopic)
	r.want("sidecar", asSidecar, "no start offset in "+checkedRetryTopic+
		", so it can skip the jobs there (set share.auto.offset.reset=earliest for the group)")
	r.cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	r.want("sidecar", asSidecar, "")
	r.want("root", "retry: "+toRetryTopic, "")
	r.want("blind", asSidecar, checkedRetryTopic+": the proxy lacks Read")
	member.Close()

	r.cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "latest"})
	if err := r.cluster.CreateTopic(checkedRetryTopic, 1, nil); err != nil {
		t.Fatal(err)
	}
	r.want("sidecar", asSidecar, "no start offset")
	r.join("billing", "orders", checkedRetryTopic)
	r.want("sidecar", asSidecar, "")
}

func TestCheckRetryNeedsTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	r := newRetryCheckRig(t, map[string][]string{
		"sidecar": aclsWithout("group billing DescribeConfigs", aclsWithout("cluster kafka-cluster DescribeConfigs", proxyACLs)),
	})
	r.join("billing", "orders")

	const retry = "retry: {to: source, scheduler: false}"
	r.want("sidecar", retry, `the delivery limit of group "billing" is not known`)
	r.want("sidecar", retry+", group: {delivery_limit: 5}", "")
}

func TestCheckRetryFindsAnotherReader(t *testing.T) {
	t.Parallel()
	r := newRetryCheckRig(t, nil)
	r.join("billing", "orders")
	r.join("search", "orders")

	const onlyBilling = "rules: [{match: {group: billing}, retry: {to: source%s}}]"
	r.want("root", fmt.Sprintf(onlyBilling, ""), `group "search" would get the job again`)
	r.want("root", fmt.Sprintf(onlyBilling, ", ignore_groups: [search]"), "")
}
