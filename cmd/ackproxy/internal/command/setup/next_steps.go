package setup

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
)

func printNextSteps(w io.Writer, listen, properties string, cluster kafkaclient.Cluster, names scope) {
	step := func(title string, lines ...string) {
		fmt.Fprintf(w, "\n%s\n  %s\n", title, strings.Join(lines, "\n  "))
	}

	if kafkaclient.UsesIAM(cluster) {
		step("Give the proxy's IAM identity its policy:", `see "Amazon MSK with IAM" in docs/reference/permissions.md`)
	} else if kafkaclient.HasCredentials(cluster) {
		commands := []string{aclsCommand(roleProxy, properties, cluster, names)}
		if len(names.retryTargets) > 0 {
			commands = append(commands, aclsCommand(roleScheduler, properties, cluster, names))
		}
		step("If the cluster has ACLs, print the proxy's ACLs for an administrator. A replay needs --role operator:",
			commands...)
	}
	if kafkaclient.UsesOAuth(cluster) {
		fmt.Fprintln(w, "NAME is usually the token's sub, and not the client id. The next command prints it.")
	}
	step("Check the connection, and start the proxy:",
		suggest.Command("validate", "-c", configFile, "--online"),
		suggest.Command("run", "-c", configFile))

	consumer := []string{"bootstrap.servers=" + listen}
	if cluster.TLS != nil && cluster.SASL != nil {
		consumer = append(consumer, "security.protocol=SASL_PLAINTEXT")
	} else if cluster.TLS != nil {
		consumer = append(consumer, "security.protocol=PLAINTEXT")
	}
	step("Change these settings of the consumer, on this machine:", consumer...)
	if kafkaclient.UsesIAM(cluster) {
		step("AWS_MSK_IAM signs the broker's host name, and fails through a proxy. So a Java consumer needs AWS_REGION, and:",
			clientprops.IAMOverOAuthBearer()...)
	}
	fmt.Fprintln(w, "A consumer can reject records only with share.acknowledgement.mode=explicit.")
	if len(names.retryTargets) > 0 {
		fmt.Fprintln(w, "It must release a job that is to be retried, and reject one that is invalid.")
	}
	if retryTopics := names.withPlaceholders().retryTopics(); len(retryTopics) > 0 {
		step("Set share.auto.offset.reset=earliest for the group, and subscribe its consumers to these topics too:",
			retryTopics...)
	}

	report := []string{"report", "-c", configFile}
	if isSingleLiteralName(names.groups) {
		report = append(report, suggest.Flag("--group", names.groups[0])...)
	}
	deadLetters := []string{"dlq", "inspect", "-c", configFile}
	if isSingleLiteralName(names.topics) {
		deadLetters = []string{"dlq", "show", "-c", configFile, "--topic", "dlq." + names.topics[0]}
	}
	step("See what happens to the records, and the dead letters after the first Reject:",
		suggest.Command(report...), suggest.Command(deadLetters...))
}

func isSingleLiteralName(names []string) bool {
	return len(names) == 1 && !strings.HasSuffix(names[0], "*")
}

// aclsCommand has placeholders in capitals for what is not known. Only the brokers know the principal
// of a certificate or a token.
func aclsCommand(role, properties string, cluster kafkaclient.Cluster, names scope) string {
	names = names.withPlaceholders()
	user := "NAME"
	if cluster.SASL != nil && cluster.SASL.Username != "" {
		user = cluster.SASL.Username
	}

	// The flag would also send the administrator to this listener.
	var brokers []string
	if brokersInFile(properties) == "" {
		brokers = suggest.Flag("--bootstrap-server", strings.Join(cluster.Bootstrap, ","))
	}
	return suggest.Command(slices.Concat(
		[]string{"acls", "--role", role, "--principal", "User:" + user},
		repeatFlag("topic", names.topics),
		repeatFlag("group", names.groups),
		repeatFlag("retry", names.retryTargets),
		brokers,
		suggest.Flag("--user-config", properties),
		[]string{"--command-config", "admin.properties"},
	)...)
}

// withPlaceholders stands in for the names that the user has not given.
func (s scope) withPlaceholders() scope {
	if len(s.topics) == 0 {
		s.topics = []string{"TOPIC"}
	}
	if len(s.groups) == 0 {
		s.groups = []string{"GROUP"}
	}
	return s
}

func repeatFlag(name string, values []string) (words []string) {
	for _, value := range values {
		words = append(words, suggest.Flag("--"+name, value)...)
	}
	return words
}
