package dlq

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

const nameBrokersHint = "Add --bootstrap-server ADDR, or -c with the proxy's configuration file"

// localProxyURL refuses to guess a port if the environment says that there is none: a proxy at the usual port would be
// somebody else's, and so would its dead letters.
func localProxyURL(admin string) (string, error) {
	listen := config.AdminAddr(os.Getenv("ACKPROXY_ADMIN_LISTEN"))
	if admin == "" && listen == config.AdminNone {
		return "", cli.UsageErrorf("no brokers were given, and ACKPROXY_ADMIN_LISTEN is none. %s", nameBrokersHint)
	}
	return cli.LocalAdminURL(admin)
}

// locationOfLocalProxy asks a proxy on this machine for its brokers. Any user can listen on a free admin port, so the
// connection is built from the response alone: no credentials of a flag, a file or the environment can get into it.
func (f *dlqFlags) locationOfLocalProxy(cmd *cobra.Command) (dlqLocation, error) {
	baseURL, err := localProxyURL(f.admin)
	if err != nil {
		return dlqLocation{}, err
	}
	if !source.IsOnThisMachine(baseURL) {
		return dlqLocation{}, cli.UsageErrorf("only a proxy on this machine can name the brokers. %s", nameBrokersHint)
	}

	admin := strings.TrimPrefix(baseURL, "http://")
	all, err := source.QueryDLQClusters(cli.ContextOf(cmd), baseURL)
	if err != nil {
		return dlqLocation{}, cli.UsageErrorf("no brokers were given, and no proxy at %s names any (%s). %s",
			admin, term.Visible(err.Error()), nameBrokersHint)
	}

	found, err := f.chooseCluster(all)
	if err != nil {
		return dlqLocation{}, err
	}
	if found.Brokers.HasCredentials { // without the address, which the user would paste beside the credentials
		return dlqLocation{}, cli.UsageErrorf("the brokers of the proxy at %s need credentials. Add -c with the "+
			"proxy's configuration file, or --bootstrap-server ADDR and --command-config FILE", admin)
	}

	cluster := anonymousCluster(found.Brokers)
	opts, err := (*dlq.Cluster)(cluster).Options()
	if err != nil {
		return dlqLocation{}, cli.UsageErrorf("the proxy at %s names no usable brokers (%s). %s",
			admin, term.Visible(err.Error()), nameBrokersHint)
	}

	cmd.PrintErrf("Brokers: %s, from the proxy at %s.\n", term.Visible(strings.Join(cluster.Bootstrap, ",")), admin)
	if found.Spooled > 0 {
		newWarningPrinter(cmd)("the proxy's spool has " + english.Count(found.Spooled, "dead letter") +
			", which this command sees only with -c and the proxy's configuration file")
	}

	location := dlqLocation{opts: opts, names: dlqname.Scheme{Prefix: found.Prefix, Templates: found.Templates}}
	location.proxy = localProxy{admin: f.admin, brokers: found.Brokers.Addresses}
	if found.Routing != nil {
		routing, err := dlq.ParseWithUpstream(found.Routing, &dlq.Upstream{Bootstrap: cluster.Bootstrap})
		if err != nil {
			return dlqLocation{}, cli.UsageErrorf("the retries of the proxy at %s cannot be read (%s). %s",
				admin, term.Visible(err.Error()), nameBrokersHint)
		}
		location.routing = &routing
	}
	if !kafkaclient.SharesAddress(found.Source.Addresses, found.Brokers.Addresses) {
		location.source = anonymousCluster(found.Source)
	}
	return location, nil
}

func anonymousCluster(brokers source.Brokers) *kafkaclient.Cluster {
	cluster := &kafkaclient.Cluster{Bootstrap: brokers.Addresses}
	if brokers.UsesTLS {
		cluster.TLS = &kafkaclient.TLS{}
	}
	return cluster
}

// chooseCluster applies --policy and --cluster.
func (f *dlqFlags) chooseCluster(all []source.DLQCluster) (source.DLQCluster, error) {
	var policies []string
	for _, c := range all {
		if c.Cluster == "" && c.Policy != "" {
			policies = append(policies, c.Policy)
		}
	}

	chosen := slices.DeleteFunc(all, func(c source.DLQCluster) bool {
		return c.Policy != cmp.Or(f.policy, c.Policy) || c.Cluster != f.cluster
	})
	switch len(chosen) {
	case 0:
		return source.DLQCluster{}, cli.UsageErrorf("the proxy has no such --policy or --cluster (its dlq policies: %s)",
			visibleOrDash(strings.Join(policies, ", ")))
	case 1:
		return chosen[0], nil
	}
	return source.DLQCluster{}, cli.UsageErrorf("several policies write dead letters (add --policy with one of %s)",
		term.Visible(strings.Join(policies, ", ")))
}
