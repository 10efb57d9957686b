package app

import (
	"cmp"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
)

func TestPageUsesOnlyAnAccessToTheUpstream(t *testing.T) {
	letters := func(settings string) []config.Policy {
		return []config.Policy{{Name: "dlq", Builtin: "dlq", Config: []byte(settings)}}
	}
	const elsewhere = `{"cluster": {"bootstrap": ["other:9092"], "sasl": {"mechanism": "PLAIN", "username": "letters", "password_file": "p"}}}`
	topicOn := func(bootstrap ...string) []audit.Sink {
		return []audit.Sink{
			{
				Type:    audit.Kafka,
				Topic:   "a",
				Cluster: &audit.Cluster{Bootstrap: bootstrap, SASL: &kafkaclient.SASL{Username: "audit"}},
			},
		}
	}

	for name, c := range map[string]struct {
		policies []config.Policy
		sinks    []audit.Sink
		want     string
	}{
		"neither":                   {want: "no access"},
		"dead letters":              {policies: letters(`{}`), want: "no login"},
		"dead letters elsewhere":    {policies: letters(elsewhere), want: "no access"},
		"those, and an audit topic": {policies: letters(elsewhere), sinks: topicOn(), want: "audit"},
		"an audit cluster":          {sinks: topicOn("other:9092"), want: "no access"},
	} {
		a := &App{config: EmbeddedConfig([]string{"kafka:9092"}, nil)}
		a.config.Policies, a.config.Audit.Sinks = c.policies, c.sinks
		if err := a.config.ParsePolicies(); err != nil {
			t.Fatal(err)
		}

		got := "no access"
		if cluster := a.config.UpstreamAccess(); cluster != nil {
			got = cmp.Or(cluster.SASL, &kafkaclient.SASL{Username: "no login"}).Username
		}
		if got != c.want {
			t.Errorf("%s: the page has %s, want %s", name, got, c.want)
		}
	}
}
