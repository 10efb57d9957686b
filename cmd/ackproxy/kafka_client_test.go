package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestEveryKafkaCommandHasKafkasFlags(t *testing.T) {
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		has := func(name string) bool { return c.Flags().Lookup(name) != nil }
		talksToKafka := (has("from") || has("upstream")) && c.Name() != "inject"
		if talksToKafka && !(has("bootstrap-server") && has("command-config")) {
			t.Errorf("%s talks to Kafka, so it needs --bootstrap-server and --command-config", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newRootCmd())
}

func TestValidateKafkaClient(t *testing.T) {
	const text = "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\nsasl.password=SECRET\n"
	properties := clitest.ConfigFile(t, text)
	section := "kafka_client: {properties: " + properties + "}\n"
	const elsewhere = "policies: [{name: dlq, builtin: dlq, config: {cluster: {bootstrap: b:1}}}]"
	for name, c := range map[string]struct {
		config string
		flags  []string
		status int
		want   string // "": no warning
	}{
		"another upstream": {section + "upstream: {bootstrap: b:1}", nil, 2,
			":1:1: bootstrap.servers: shares no address"},
		"a confirmed upstream": {section + "upstream: {bootstrap: b:1}",
			[]string{"--bootstrap-server", "b:1"}, 0, ""},
		"a missing trust store": {"", []string{"--command-config",
			clitest.ConfigFile(t, text+"ssl.ca.location=none.pem")}, 2,
			":6:1: ssl.ca.location: the file cannot be read"},
		"properties as YAML":      {text, nil, 2, "--command-config"},
		"no access to the source": {elsewhere, nil, 0, "neither records nor delivery limits"},
		"kafka_client as source":  {section + elsewhere, nil, 0, ""},
		"the cluster as source":   {"upstream: {bootstrap: 'a:1,b:1'}\n" + elsewhere, nil, 0, ""},
	} {
		r := clitest.InProcess(t, append([]string{"validate", "-c", clitest.ConfigFile(t, c.config)}, c.flags...)...)
		out := r.Out + r.Err
		if r.Status != c.status || !strings.Contains(out, c.want) || c.want == "" && r.Err != "" ||
			strings.Contains(out, "SECRET") {
			t.Errorf("%s: status %d, want %d, %q and no secret:\n%s", name, r.Status, c.status, c.want, out)
		}
	}
}
