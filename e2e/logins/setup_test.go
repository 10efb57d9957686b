//go:build logins

package logins

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	check(t, err)
	return string(text)
}

// write returns the path of a new file.
func write(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// manual returns the first block in a language below a heading of docs/tls.md.
func manual(t *testing.T, heading, language string) string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, "../../docs/tls.md"), "\n### "+heading+"\n")
	block := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(section)
	if block == nil {
		t.Fatalf("the manual has no %s below %s", language, heading)
	}
	return block[1]
}

// boot starts brokers with the topic orders, which has a partition for each, and the group billing.
func boot(t *testing.T, o kafka.Options) *kafka.Cluster {
	t.Helper()
	o.Version = kafka.Versions[0]
	c, err := kafka.Boot(t.Context(), o)
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs(20))
		}
		check(t, c.Close())
	})
	_, err = c.CreateTopic(t.Context(), "orders", int32(o.Nodes))
	check(t, err)
	check(t, c.ShareGroup(t.Context(), "billing", nil))
	return c
}

// proxy starts ackproxy with a configuration.
func proxy(t *testing.T, o gateway.Options, config string) *gateway.Gateway {
	t.Helper()
	o.Dir, o.Args = t.TempDir(), []string{"-c", write(t, config)}
	g, err := gateway.Start(t.Context(), o)
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(g.Logs(20))
		}
		check(t, g.Stop())
	})
	return g
}

// java starts a member of billing that rejects a tenth of the records.
func java(t *testing.T, s client.Spec) *client.Client {
	t.Helper()
	s.Kind, s.Topic, s.Group, s.ID, s.Mode, s.Rejects = client.Java, "orders", "billing", "billing", client.ExplicitSync, 10
	s.Log = filepath.Join(t.TempDir(), "client.log")
	member, err := client.Start(t.Context(), s)
	check(t, err)
	return member
}

// audited reports whether the audit file has an acknowledgement that the broker has accepted, and that matches.
func audited(t *testing.T, g *gateway.Gateway, matches func(*event.Event) bool) bool {
	for line := range strings.Lines(read(t, g.Audit)) {
		if e, err := event.Parse([]byte(line)); err == nil && e.Type == "share.ack" && e.Verdict.State == "accepted" && matches(e) {
			return true
		}
	}
	return false
}
