package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestFleetClickHouse: the tables read the topic through the Kafka engine, and the query of deploy/clickhouse/README.md agrees with
// the member's ledger, although every line is there twice.
func TestFleetClickHouse(t *testing.T) {
	testenv.BeforeRelease(t, "ClickHouse")
	c := sharedCluster(t, oneBroker)
	testenv.Track(t)
	ctx, auditTopic := within(t, 10*time.Minute), t.Name()+".audit"
	name, _ := topic(t, c)
	pod := proxy(t, c, gateway.Options{Args: []string{"--audit", "kafka:" + auditTopic}, Env: []string{"ACKPROXY_AUDIT_INSTANCE=pod-0"}})
	m := start(t, client.Spec{Kind: client.Kgo, Bootstrap: pod.Bootstrap(), Topic: name, Group: group(t, c, "g", nil), ID: "kgo", Mode: client.ExplicitSync, Count: 300})
	venv, err := kafka.Venv(ctx, "clients/chdb/requirements.txt")
	noError(t, err, c.Produce(ctx, name, partitions, 100), m.Wait(ctx))
	awaitSent(t, pod)
	noError(t, pod.Stop())
	file, err := os.ReadFile(pod.Audit)
	lines := strings.Split(strings.TrimSpace(string(file)), "\n")
	for _, text := range append(lines, strings.Replace(lines[0], `"pid":`, `"pid":1`, 1), "\xff no line", `{"v":2}`) {
		noError(t, err, c.Client().ProduceSync(ctx, &kgo.Record{Topic: auditTopic, Key: []byte("one"), Value: []byte(text)}).FirstErr())
	}
	tables, err := os.ReadFile("../deploy/clickhouse/tables.sql")
	page, err2 := os.ReadFile("../deploy/clickhouse/README.md")
	noError(t, err, err2)
	cmd := exec.CommandContext(ctx, venv+"/bin/python", "clients/chdb/test_tables.py", dir(t),
		fmt.Sprintf("SELECT (SELECT count() FROM ackproxy.skipped FINAL) = 2 AND (SELECT count() FROM ackproxy.audit FINAL) > %d", len(lines)),
		string(regexp.MustCompile("(?s)```sql\n(.*?)```").FindSubmatch(page)[1]), "SELECT seq FROM ackproxy.conflicts")
	cmd.Stdin = strings.NewReader(strings.NewReplacer("localhost:9092", c.Bootstrap(), "'ackproxy.audit'", "'"+auditTopic+"'").Replace(string(tables)))
	cmd.Stderr = t.Output()
	acks, want := map[string]int{}, ""
	for _, e := range m.Events() {
		acks[e.Type]++
	}
	for _, typ := range []string{"accept", "reject", "release"} {
		want += fmt.Sprintf("%q,%q,%q,%d\n", m.Group, "pod-0", typ, acks[typ])
	}
	if out, err := cmd.Output(); err != nil || string(out) != want+"1\n" {
		t.Errorf("%v:\n%swant\n%s1", err, out, want)
	}
}
