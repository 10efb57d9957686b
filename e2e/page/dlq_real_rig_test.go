//go:build logins

package page

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/registry"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// realServers are Kafka with ACLs, a schema registry, and ackproxy with the dlq policy.
type realServers struct {
	cluster  *kafka.Cluster
	registry *registry.Server
	proxy    *gateway.Gateway
	program  string
	schema   *avro.Schema
	framing  registrytest.Schema
}

func startRealServers(t *testing.T, users string) *realServers {
	ctx := t.Context()
	s := &realServers{}
	var err error
	s.program, err = gateway.Program()
	must(t, err)

	s.cluster, err = kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1, Users: users, Patience: time.Minute})
	must(t, err)
	t.Cleanup(func() { s.cluster.Close() })

	s.registry, err = registry.Start(ctx, t.TempDir())
	must(t, err)
	t.Cleanup(func() { s.registry.Stop() })
	schemas, err := sr.NewClient(sr.URLs(s.registry.URL))
	must(t, err)
	s.framing.ID, err = schemas.RegisterSchema(ctx, "orders-value", sr.Schema{Schema: orderSchema}, -1, -1)
	must(t, err)
	s.schema, err = avro.Parse(orderSchema)
	must(t, err)

	dir := t.TempDir()
	config := writeFile(t, dir, "ackproxy.yaml", fmt.Sprintf(
		"upstream: {tls: {enabled: true, ca: %s}}\npolicies: [{name: dlq, builtin: dlq, config: {create: {}}}]", s.cluster.CAFile()))
	s.proxy, err = gateway.Start(ctx, gateway.Options{
		Upstream: s.cluster.At(kafka.TLS), Brokers: 1, Dir: dir, Args: []string{"--config", config},
	})
	must(t, err)
	t.Cleanup(func() { s.proxy.Kill() })
	return s
}

func writeFile(t *testing.T, dir, name, text string) (path string) {
	path = filepath.Join(dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// startProcess returns a function that reads the output so far. A failed test prints it.
func startProcess(t *testing.T, options kafka.ProcessOptions, program string, args ...string) (readOutput func() string) {
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	must(t, err)
	defer output.Close()
	options.Output = output
	process, err := kafka.Start(program, args, options)
	must(t, err)

	readOutput = func() string { return kafka.Tail(output.Name(), 30) }
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", filepath.Base(program), readOutput())
		}
	})
	return readOutput
}

// realShop has two share groups with a topic each. Its names begin with that of its Kafka user.
type realShop struct {
	*realServers
	t          *testing.T
	user       string
	properties string // the content of the user's file

	mu           sync.Mutex
	billingWorks bool
	accepted     []string // each job as "KEY POSTCODE LEDGER_ENTRY"
}

func (s *realShop) name(suffix string) string { return s.user + "-" + suffix }

// openShop returns when shipping has rejected four orders for their postcodes, and billing five payments.
func (servers *realServers) openShop(t *testing.T, user string) *realShop {
	s := &realShop{realServers: servers, t: t, user: user}
	s.properties = fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="%s" password="%s";
schema.registry.url=%s
`, s.cluster.Bootstrap(), user, kafka.Password(user), s.registry.URL)

	s.startWorker(s.name("shipping"), s.name("orders"), func(postcode string) bool { return len(postcode) == 5 })
	s.startWorker(s.name("billing"), s.name("payments"), func(string) bool { return s.billingWorks })
	s.produce(s.name("orders"), 48_210, 4, "0115")
	s.produce(s.name("payments"), 47_000, 5, "10115")

	testkit.Within(t, 2*time.Minute, "nine dead letters", func() bool {
		counts, err := s.inspect()
		return err == nil && counts.Open == 9
	})
	return s
}

func (s *realShop) produce(topic string, first, count int, postcode string) {
	for number := first; number < first+count; number++ {
		payload, err := s.schema.Encode(newOrder(number, postcode))
		must(s.t, err)
		record := &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, "order-%d", number), Value: s.framing.Frame(payload)}
		must(s.t, s.cluster.Client().ProduceSync(s.t.Context(), record).FirstErr())
	}
}

// startWorker runs a share consumer behind the proxy. It holds s.mu while it calls accepts.
func (s *realShop) startWorker(group, topic string, accepts func(postcode string) bool) {
	ctx := s.t.Context()
	_, err := s.cluster.CreateTopic(ctx, topic, 1)
	must(s.t, err)
	must(s.t, s.cluster.ShareGroup(ctx, group, nil))
	member, err := kgo.NewClient(kgo.SeedBrokers(s.proxy.Bootstrap()), kgo.ClientID(group+"-worker"),
		kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond))
	must(s.t, err)

	var worker sync.WaitGroup
	worker.Go(func() {
		defer member.Close()
		for ctx.Err() == nil {
			for record := range member.PollFetches(ctx).RecordsAll() {
				record.Ack(s.work(record, accepts))
			}
		}
	})
	s.t.Cleanup(worker.Wait)
}

func (s *realShop) work(record *kgo.Record, accepts func(postcode string) bool) kgo.AckStatus {
	const headerBytes = 5 // of Confluent's wire format
	var order map[string]any
	if _, err := s.schema.Decode(record.Value[headerBytes:], &order); err != nil {
		s.t.Errorf("the worker cannot read %s: %v", record.Key, err)
		return kgo.AckReject
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !accepts(order["postcode"].(string)) {
		return kgo.AckReject
	}
	s.accepted = append(s.accepted, fmt.Sprintf("%s %s %d", record.Key, order["postcode"], order["ledger_entry"]))
	return kgo.AckAccept
}

func (s *realShop) repairBilling() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.billingWorks = true
}

// awaitAccepted returns the accepted jobs, sorted, once there are at least count.
func (s *realShop) awaitAccepted(count int) (accepted []string) {
	testkit.Within(s.t, time.Minute, fmt.Sprint(count, " accepted jobs"), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		accepted = slices.Sorted(slices.Values(s.accepted))
		return len(accepted) >= count
	})
	return accepted
}

// inspect sums up "dlq inspect -o json", as an administrator.
func (s *realShop) inspect() (sum redrive.RecordCounts, err error) {
	for _, topic := range []string{s.name("orders"), s.name("payments")} {
		out, err := exec.CommandContext(s.t.Context(), s.program, "dlq", "inspect", "-o", "json", "--topic", "dlq."+topic,
			"--bootstrap-server", s.cluster.InternalBootstrap()).Output()
		if err != nil {
			return sum, err
		}
		for line := range strings.Lines(string(out)) {
			var row redrive.Row
			must(s.t, json.Unmarshal([]byte(line), &row))
			sum.Open += row.Records.Open
			sum.Unconfirmed += row.Records.Unconfirmed
			sum.Replayed += row.Records.Replayed
			sum.Discarded += row.Records.Discarded
		}
	}
	return sum, nil
}

// checkNumbers goes to the causes, and compares their totals with "dlq inspect", and that with want.
func (s *realShop) checkNumbers(ctx context.Context, want redrive.RecordCounts) {
	s.t.Helper()
	got, err := s.inspect()
	if err != nil || got != want {
		s.t.Fatalf("dlq inspect counts %+v, %v; want %+v", got, err, want)
	}
	visit(s.t, ctx, "")
	awaitText(s.t, ctx, ".totals", fmt.Sprintf(`^%d Open %d Unconfirmed 0 Scheduled %d Closed$`,
		got.Open, got.Unconfirmed, got.Replayed+got.Discarded))
}

// grantOperatorRole creates the ACLs that "ackproxy acls" prints. With operations, it creates only these of them.
func (s *realShop) grantOperatorRole(operations ...string) {
	script, err := exec.CommandContext(s.t.Context(), s.program, "acls", "--role", "operator", "--principal", s.user,
		"--topic", s.name("orders"), "--topic", s.name("payments"), "--group", s.name("shipping"), "--group", s.name("billing"),
		"--denies-by-default", "--bootstrap-server", s.cluster.InternalBootstrap()).Output()
	must(s.t, err)

	for line := range strings.Lines(string(script)) {
		if args, isCommand := strings.CutPrefix(line, "kafka-acls.sh "); isCommand {
			s.grant(strings.Fields(strings.ReplaceAll(args, "'", "")), operations)
		}
	}
}

// grant does the work of kafka-acls.sh, which would start a JVM for each line.
func (s *realShop) grant(args, onlyOperations []string) {
	flags := pflag.NewFlagSet("kafka-acls.sh", pflag.ContinueOnError)
	flags.String("bootstrap-server", "", "")
	flags.Bool("add", false, "")
	principal := flags.String("allow-principal", "", "")
	operations := flags.StringArray("operation", nil, "")
	topics := flags.StringArray("topic", nil, "")
	groups := flags.StringArray("group", nil, "")
	transactions := flags.StringArray("transactional-id", nil, "")
	isCluster := flags.Bool("cluster", false, "")
	patternName := flags.String("resource-pattern-type", "literal", "")
	must(s.t, flags.Parse(args))
	pattern, err := kmsg.ParseACLResourcePatternType(*patternName)
	must(s.t, err)

	for _, name := range *operations {
		if len(onlyOperations) > 0 && !slices.Contains(onlyOperations, name) {
			continue
		}
		operation, err := kmsg.ParseACLOperation(name)
		must(s.t, err)
		acls := kadm.NewACLs().Allow(*principal).AllowHosts("*").ResourcePatternType(pattern).Operations(operation)
		acls.MaybeTopics(*topics...).MaybeGroups(*groups...).MaybeTransactionalIDs(*transactions...).MaybeClusters(*isCluster)
		must(s.t, s.cluster.Allow(s.t.Context(), acls))
	}
}

// serveLink runs "dlq ui" as the shop's user, and returns its link.
func (s *realShop) serveLink() string {
	dir := s.t.TempDir()
	properties := writeFile(s.t, dir, "client.properties", s.properties)
	readOutput := startProcess(s.t, kafka.ProcessOptions{Dir: dir}, s.program, "dlq", "ui", "--command-config", properties, "--allow-edit")

	var found []string
	testkit.Within(s.t, patience, "the link", func() bool {
		found = printedAddress.FindStringSubmatch(readOutput() + "\n")
		return found != nil
	})
	return found[1]
}
