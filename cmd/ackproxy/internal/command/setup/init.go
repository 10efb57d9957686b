package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

const (
	configFile = "ackproxy.yaml"
	rulesFile  = "rules.yaml"

	emptyRules = `# "ackproxy pause" and "ackproxy rules" edit this file. The proxy reloads it automatically.
rules: []
`

	commonSettings = `listen:
  bootstrap: %s   # the consumers' bootstrap.servers
rules: rules.yaml              # lets you pause a group without a restart
audit:
  sinks:
    - type: file
      path: audit.jsonl
      rotate: {max_total: 1GiB}   # deletes the oldest events beyond this size
policies:
  - name: dlq                  # keeps failed records in dlq.TOPIC
    builtin: dlq
`

	retrySettings = `    config:
      retry:                   # a job whose last delivery attempt is released runs again, for four days
        to: %s
`
)

// NewInit returns the command "init".
func NewInit() *cobra.Command {
	var names scope
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Write a first configuration, with an audit log, a DLQ and a rules file",
		Long: `Write ackproxy.yaml and rules.yaml into the current directory, and print the consumer's new settings
and the next commands. The configuration refers to the properties file, and contains no secret.

The command overwrites nothing, and does not connect to Kafka. An existing rules.yaml stays in use.
--topic and --group only complete the printed commands: the proxy serves all topics and groups.

With --retry, failed jobs run again by themselves. Write source if only one group reads each topic.
Otherwise write a topic such as retry.{group}.{topic}, to which the group then subscribes too.

Exit codes:
  0  the files were written
  1  ackproxy.yaml exists, or a file cannot be written
  2  the command line or the properties file is wrong`,
		Example: `  ackproxy init --bootstrap-server localhost:9092
  ackproxy init --command-config client.properties --topic orders --group billing`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runInit(cmd, names) },
	}

	cli.AddKafkaFlags(cmd)
	names.addFlags(cmd)
	cmd.Flags().StringSliceVar(&names.retryTargets, "retry", nil,
		"retry failed jobs, and send them to source, or to a `TOPIC` such as retry.{group}.{topic}")
	return cmd
}

func runInit(cmd *cobra.Command, names scope) error {
	if err := names.checkNames(); err != nil {
		return err
	}
	upstream, err := cli.UpstreamOfFlagsOffline(cmd)
	if err != nil {
		return err
	}
	connection, err := connectionYAML(cmd, upstream)
	if err != nil {
		return err
	}

	retry, err := retryYAML(cmd, names.retryTargets, upstream)
	if err != nil {
		return err
	}

	cluster := kafkaclient.Cluster{}.Resolve(upstream.Client())
	listen := "127.0.0.1:19092"
	if kafkaclient.SharesAddress(cluster.Bootstrap, []string{listen}) { // usual for a broker in Docker Compose
		listen = "127.0.0.1:18092"
	}

	const header = "# Start the proxy in this directory: ackproxy run -c ackproxy.yaml\n"
	err = createNewFile(configFile, header+connection+fmt.Sprintf(commonSettings, listen)+retry)
	if errors.Is(err, fs.ErrExist) {
		err = fmt.Errorf("%s exists, so nothing was written (use that file, or run init in another directory)",
			configFile)
	}
	if err != nil {
		return cli.Failed(err)
	}

	switch err := createNewFile(rulesFile, emptyRules); {
	case errors.Is(err, fs.ErrExist):
		fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s. It uses your existing %s.\n", configFile, rulesFile)
	case err != nil:
		return cli.Failed(errors.Join(err, os.Remove(configFile)))
	default:
		fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s and %s.\n", configFile, rulesFile)
	}

	properties, _ := cmd.Flags().GetString(config.CommandConfigFlag)
	printNextSteps(cmd.OutOrStdout(), listen, properties, cluster, names)
	return nil
}

// connectionYAML returns the YAML that says what the flags say. upstream is nil without any flag.
func connectionYAML(cmd *cobra.Command, upstream *config.Upstream) (text string, err error) {
	path, _ := cmd.Flags().GetString(config.CommandConfigFlag)
	properties, _ := files.Read(path) // loading the upstream has reported an unreadable file
	brokersInFile := clientprops.Bootstrap(properties)

	if path != "" {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return "", cli.UsageErrorf(
				"--command-config: the proxy must be able to read it again (name a regular file)")
		}
		text = "kafka_client:                  # the brokers, TLS, and ackproxy's own credentials\n" +
			"  properties: " + quoteYAML(path) + "\n"
	}

	if !cmd.Flags().Changed(config.BootstrapServerFlag) {
		if brokersInFile == nil {
			return "", cli.UsageErrorf("the brokers are missing " +
				"(write --bootstrap-server HOST:PORT, or --command-config with a file that has bootstrap.servers)")
		}
		return text, nil
	}

	brokers := upstream.AnonymousClient().Bootstrap
	if brokersInFile != nil && !kafkaclient.SharesAddress(brokers, brokersInFile) {
		return "", cli.UsageErrorf("--bootstrap-server shares no address with %s, so the proxy would not use its credentials "+
			"(leave the flag out, or add the address to the file's bootstrap.servers)", path)
	}

	quoted := slices.Clone(brokers)
	for i, broker := range brokers {
		quoted[i] = quoteYAML(broker)
	}

	text += "upstream:\n  bootstrap: [" + strings.Join(quoted, ", ") + "]\n"
	if upstream.TLS.Enabled {
		text += "  tls: {enabled: true}\n"
	}
	return text, nil
}

// retryYAML returns the settings of the dlq policy for --retry, or "" without that flag.
func retryYAML(cmd *cobra.Command, targets []string, upstream *config.Upstream) (string, error) {
	if !cmd.Flags().Changed("retry") {
		return "", nil
	}
	if len(targets) != 1 {
		return "", cli.UsageErrorf("--retry takes one value (write source, or retry.{group}.{topic})")
	}

	to := quoteYAML(targets[0])
	_, err := dlq.ParseWithUpstream([]byte("retry: {to: "+to+"}"), upstream.AnonymousClient())
	if mistakes := config.SplitConfigErrors(err); len(mistakes) > 0 {
		return "", cli.UsageErrorf("--retry: %v", mistakes[0])
	}
	return fmt.Sprintf(retrySettings, to), nil
}

// quoteYAML also keeps the configuration from expanding ${NAME}.
func quoteYAML(text string) string { return strconv.Quote(strings.ReplaceAll(text, "${", "$${")) }

// createNewFile fails if the name exists, even as a link. It leaves no partial file.
func createNewFile(name, text string) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}

	_, err = file.WriteString(text)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
