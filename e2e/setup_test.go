package e2e

import (
	"context"
	"encoding/base64"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// proxy starts a gateway in front of a cluster. It stops with the test, unless the test has stopped it before.
func proxy(t *testing.T, c *kafka.Cluster, o gateway.Options) *gateway.Gateway {
	t.Helper()
	o.Brokers, o.Dir = len(c.Nodes), dir(t)
	if o.Upstream == "" {
		o.Upstream = c.Bootstrap()
	}
	g, err := gateway.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if g.Running() {
			if err := g.Stop(); err != nil {
				t.Error(err)
			}
		}
		if t.Failed() && !gateway.Direct() {
			t.Log(g.Logs(40))
		}
	})
	return g
}

// dir returns a directory for the test's files. It is kept if the test fails.
func dir(t testing.TB) string {
	t.Helper()
	d, err := os.MkdirTemp("", "ackproxy-e2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("files are kept in %s", d)
			return
		}
		if err := os.RemoveAll(d); err != nil {
			t.Error(err)
		}
	})
	return d
}

// group creates a share group named after the test.
func group(t *testing.T, c *kafka.Cluster, name string, settings map[string]string) string {
	t.Helper()
	g := strings.ReplaceAll(t.Name(), "/", "-") + "-" + name
	if err := c.ShareGroup(t.Context(), g, settings); err != nil {
		t.Fatal(err)
	}
	return g
}

// topic creates a topic named after the test, with three partitions. It returns its name, and its id as the audit shows
// it.
func topic(t *testing.T, c *kafka.Cluster) (name, id string) {
	t.Helper()
	name = strings.ReplaceAll(t.Name(), "/", "-")
	uuid, err := c.CreateTopic(t.Context(), name, partitions)
	if err != nil {
		t.Fatal(err)
	}
	return name, base64.RawURLEncoding.EncodeToString(uuid[:])
}

const partitions = 3

// start starts a client. If it still runs at the end of the test, it is killed.
func start(t *testing.T, s client.Spec) *client.Client {
	t.Helper()
	if s.Log == "" {
		s.Log = filepath.Join(dir(t), s.ID+".log")
	}
	c, err := client.Start(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if c.Running() {
			c.Kill()
		}
		if t.Failed() {
			t.Logf("%s has settled %d records; the last of what it said:\n%s", c.ID, c.Settled(), kafka.Tail(s.Log, 8))
		}
	})
	return c
}

// within returns a context with a time limit. The limit only has to catch what hangs: a busy machine may be slow.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// compare compares the output of the clients of one group with the audit, record by record.
func compare(t *testing.T, lines []*event.Event, topicID string, calm bool, clients ...*client.Client) map[ledger.Key][]ledger.Entry {
	t.Helper()
	if gateway.Direct() {
		return nil
	}
	claims := map[ledger.Key][]ledger.Claim{}
	for _, c := range clients {
		maps.Copy(claims, ledger.Claims(c.ID, c.Events()))
	}
	entries, err := ledger.Entries(lines, clients[0].Group, topicID)
	if err != nil {
		t.Fatal(err)
	}
	r := ledger.Compare(claims, entries, calm)
	t.Logf("%s: %d acknowledgements by %d client(s), %d audited", clients[0].Group, r.Claims, len(clients), r.Entries)
	if !r.OK() || r.Claims == 0 {
		t.Errorf("%s: the audit does not agree: %s", clients[0].Group, r)
	}
	return entries
}

// audited stops the gateway, which writes the last lines, and reads the audit file.
func audited(t *testing.T, g *gateway.Gateway) []*event.Event {
	t.Helper()
	if err := g.Stop(); err != nil {
		t.Fatal(err)
	}
	if gateway.Direct() {
		t.Log("direct: without the proxy, nothing to compare")
		return nil
	}
	lines, err := ledger.ReadAudit(g.Audit)
	if err != nil {
		t.Fatal(err)
	}
	return lines
}
