package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// brokersInFile returns the bootstrap.servers of a properties file, or "".
func brokersInFile(path string) string {
	properties, _ := files.Read(path) // an administrator's file may exist only where the commands will run
	return strings.Join(clientprops.Bootstrap(properties), ",")
}

// scriptBrokers returns the brokers for the printed commands, or "".
func (o *aclOptions) scriptBrokers() string {
	return cmp.Or(o.brokers, brokersInFile(o.adminProperties), brokersInFile(o.userProperties))
}

// connectAsUser returns a client with the credentials of --user-config, for the cluster that the script will change.
func (o *aclOptions) connectAsUser(cmd *cobra.Command) (*kgo.Client, error) {
	// The file may have errors that do not matter then, such as a missing region.
	properties, _ := files.Read(o.userProperties)
	if clientprops.UsesIAM(properties) {
		return nil, iamUserError()
	}

	userBrokers := cmp.Or(o.brokers, brokersInFile(o.userProperties), o.scriptBrokers())
	user, err := loadCluster(cmd, "--user-config", o.userProperties, userBrokers)
	switch {
	case err != nil:
		return nil, err
	case kafkaclient.UsesIAM(user): // only loadCluster reads a pipe
		return nil, iamUserError()
	case userBrokers == "":
		return nil, cli.UsageErrorf("--user-config: the brokers are not known (add --bootstrap-server)")
	}
	o.warnAboutOtherUser(cmd, user)

	// An administrator often has a listener of their own. But another cluster's denials would prove nothing.
	adminBrokers := strings.Split(o.scriptBrokers(), ",")
	isSameCluster := o.brokers != "" || kafkaclient.SharesAddress(user.Bootstrap, adminBrokers) ||
		kafkaclient.SharesMSKBroker(user.Bootstrap, adminBrokers)
	if !isSameCluster {
		if err := o.requireSameCluster(cmd, user); err != nil {
			return nil, err
		}
	}

	client, err := newClient(user)
	if err != nil {
		return nil, cli.UsageErrorf("--user-config: %w", err)
	}
	return client, nil
}

func iamUserError() error {
	return cli.UsageErrorf("--user-config: this user authenticates with IAM, so IAM policies decide what it may do, " +
		"and ACLs do not apply (use the IAM policy in docs/reference/permissions.md)")
}

func (o *aclOptions) warnAboutOtherUser(cmd *cobra.Command, user kafkaclient.Cluster) {
	name := "ANONYMOUS"
	switch {
	case user.SASL != nil && user.SASL.Username != "":
		name = user.SASL.Username
	case kafkaclient.UsesOAuth(user):
		cmd.PrintErrf("note: only the brokers know the principal of a token, "+
			"so check that --user-config belongs to %q. "+
			"It is usually the token's sub, and not the client id. To print that, run: %s\n", o.principal,
			suggest.Command(slices.Concat([]string{"validate", "--online"},
				suggest.Flag("--bootstrap-server", strings.Join(user.Bootstrap, ",")),
				suggest.Flag("--command-config", o.userProperties))...))
		return
	case kafkaclient.HasCredentials(user):
		cmd.PrintErrf("note: only the brokers know the principal of a certificate or a token, "+
			"so check that --user-config belongs to %q\n", o.principal)
		return
	}

	if "User:"+name != o.principal {
		cmd.PrintErrf("warning: --user-config has the user %q, but --principal is %q, so commands may be missing "+
			"(use the principal's own file)\n", name, o.principal)
	}
}

func (o *aclOptions) requireSameCluster(cmd *cobra.Command, user kafkaclient.Cluster) error {
	const cannotCheck = "cannot check that --user-config and --command-config lead to one cluster: %w\n" +
		"(if they do, leave out --command-config, and put the administrator's brokers and file into the printed commands)"
	admin, err := loadCluster(cmd, "--command-config", o.adminProperties, o.scriptBrokers())
	if err != nil {
		return cli.UsageErrorf(cannotCheck, err)
	}

	userID, userErr := fetchClusterID(cmd.Context(), user)
	adminID, adminErr := fetchClusterID(cmd.Context(), admin)
	if userErr != nil {
		return cli.Failed(fmt.Errorf("cannot connect with --user-config: %w", userErr))
	}
	if adminErr != nil {
		return cli.Failed(fmt.Errorf(cannotCheck, adminErr))
	}
	if userID != adminID {
		return cli.UsageErrorf("--user-config leads to the cluster %q, but --command-config to %q "+
			"(use two files of one cluster)", userID, adminID)
	}
	return nil
}

func fetchClusterID(ctx context.Context, cluster kafkaclient.Cluster) (string, error) {
	client, err := newClient(cluster)
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := kafkaclient.WithAttemptTimeout(ctx, client, queryTimeout)
	defer cancel()

	resp, err := kafkaclient.Metadata(ctx, client)
	if err != nil {
		return "", err
	}
	if resp.ClusterID == nil {
		return "", errors.New("the brokers report no cluster id")
	}
	return *resp.ClusterID, nil
}

// loadCluster reads the properties file that a flag names. brokers may be empty.
func loadCluster(cmd *cobra.Command, flag, path, brokers string) (kafkaclient.Cluster, error) {
	flags := []config.Flag{{Name: flag, Path: "kafka_client.properties", Value: path}}
	if brokers != "" {
		flags = append(flags, config.Flag{Name: "--bootstrap-server", Path: "upstream.bootstrap", Value: brokers})
	}
	upstream, err := cli.LoadUpstream(cmd, flags)
	if err != nil {
		return kafkaclient.Cluster{}, err
	}
	return kafkaclient.Cluster{}.Resolve(upstream.Client()), nil
}

func newClient(cluster kafkaclient.Cluster) (*kgo.Client, error) {
	opts, err := cluster.Options("ackproxy-acls")
	if err != nil {
		return nil, err
	}
	// Later versions report permissions only for classic groups that exist.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.DescribeGroups.Int16(), 5)
	return kgo.NewClient(append(opts, kgo.MaxVersions(versions))...)
}
