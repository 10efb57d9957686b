package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	_ "github.com/ackproxy/ackproxy/internal/testkit/testenv" // hides the user's configuration
)

// Each case says as which user, and at which address, a reader connects to the audit topic and to the records.
func TestCredentialsGoOnlyToTheirCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("DLQ_USER", "dlq")
	sasl := func(user string) string {
		return "sasl: {mechanism: PLAIN, username: '" + user + "', password_file: password}"
	}
	const properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=p\nsasl.username="
	const upstream, section = "upstream: {bootstrap: a:1}\n", "kafka_client: {properties: a.properties}\n"
	sink := func(cluster string) string {
		return "audit: {sinks: [{type: kafka, topic: t, cluster: {" + cluster + "}}]}"
	}

	for name, text := range map[string]string{
		"password":       "p",
		"a.properties":   properties + "file-a\nbootstrap.servers=a:1,a:2",
		"b.properties":   properties + "file-b\nbootstrap.servers=b:1",
		"any.properties": properties + "file",
		"section.yaml":   section,
		"sasl.yaml":      upstream + "kafka_client: {" + sasl("yaml") + "}",
		"sink-b.yaml":    section + sink("bootstrap: b:1"),
		"sink-own.yaml":  section + sink(sasl("sink")),
		"reader.yaml":    sink(sasl("sink")),
		"reader-a.yaml":  sink("bootstrap: a:1, " + sasl("sink")),
		"dlq.yaml": upstream + "policies: [{name: d, builtin: dlq, config: {cluster: {" +
			sasl("${DLQ_USER}") + "}}}]",
		"dlq-b.yaml": upstream + "policies: [{name: d, builtin: dlq, config: {cluster: {bootstrap: b:1, " +
			sasl("dlq") + "}}}]",
		"source-b.yaml": "bootstrap: b:1",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for args, want := range map[string]string{
		"--command-config a.properties":                                     "file-a@a:1 file-a@a:1",
		"--command-config a.properties --bootstrap-server b:1":              "file-a@b:1 file-a@b:1",
		"--command-config a.properties --from kafka://b:1/t":                "file-a@b:1 file-a@a:1",
		"--command-config a.properties --from kafka://a:2/t --upstream b:1": "file-a@a:2 @b:1",
		"--command-config a.properties --source source-b.yaml":              "file-a@a:1 @b:1",
		"--command-config any.properties --from kafka://b:1/t":              "file@b:1 file@b:1",
		"--command-config any.properties --upstream b:1":                    "file@b:1 file@b:1",
		"-c section.yaml --from kafka://a:2/t":                              "file-a@a:2 file-a@a:1",
		"-c section.yaml --from kafka://b:1/t":                              "@b:1 file-a@a:1",
		"-c section.yaml --upstream b:1":                                    "@b:1 @b:1",
		"-c section.yaml --command-config b.properties":                     "file-b@b:1 file-b@b:1",
		"-c sasl.yaml --command-config a.properties":                        "yaml@a:1 yaml@a:1",
		"-c sasl.yaml --from kafka://b:1/t":                                 "@b:1 yaml@a:1",
		"-c sasl.yaml --from kafka://b:1/t --command-config b.properties":   "file-b@b:1 yaml@a:1",
		"-c sasl.yaml --from kafka://b:1/t --command-config any.properties": "file@b:1 yaml@a:1",
		"-c sasl.yaml --upstream b:1":                                       "@b:1 @b:1",
		"-c sasl.yaml --bootstrap-server b:1":                               "yaml@b:1 yaml@b:1",
		"-c sasl.yaml --bootstrap-server b:1 --command-config b.properties": "file-b@b:1 file-b@b:1",
		"-c sink-own.yaml --command-config b.properties":                    "file-b@b:1 file-b@b:1",
		"-c sink-b.yaml":                          "@b:1 file-a@a:1",
		"-c sink-own.yaml":                        "sink@a:1 file-a@a:1",
		"-c sink-own.yaml --from kafka://b:1/t":   "@b:1 file-a@a:1",
		"-c reader.yaml --from kafka://b:1/t":     "sink@b:1 sink@b:1",
		"-c reader-a.yaml --bootstrap-server b:1": "@b:1 @b:1",
		"-c dlq.yaml":                             "dlq@a:1 dlq@a:1",
		"-c dlq.yaml --from kafka://b:1/t":        "@b:1 dlq@a:1",
		"-c dlq.yaml --upstream b:1":              "@b:1 @b:1",
		"-c dlq-b.yaml":                           "@a:1 @a:1",
	} {
		cmd := &cobra.Command{}
		cmd.SetErr(io.Discard)
		from, file := AddFromFlags(cmd), AddSourceFlags(cmd, "")

		if err := cmd.ParseFlags(strings.Fields("--from kafka:t " + args)); err != nil {
			t.Fatal(err)
		}

		topic, _, topicErr := from.Cluster(cmd)
		source, sourceErr := from.SourceCluster(cmd, *file)
		if topicErr != nil || sourceErr != nil {
			t.Errorf("%s: %v, %v, want %s", args, topicErr, sourceErr, want)
		} else if got := identity(topic) + " " + identity(source); got != want {
			t.Errorf("%s: %s, want %s", args, got, want)
		}
	}
}

func identity(c kafkaclient.Cluster) string {
	if c.SASL == nil {
		return "@" + c.Bootstrap[0]
	}
	return c.SASL.Username + "@" + c.Bootstrap[0]
}
