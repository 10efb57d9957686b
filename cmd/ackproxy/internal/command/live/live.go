// Package live is the command "ackproxy live", which serves the web UI for a fleet. New assembles a fleet.Page.
package live

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
)

// memoryShare leaves half of the container to the commands that people run in it.
const memoryShare = 0.5

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "live --from kafka://HOST:PORT/TOPIC",
		Short: "Serve the web UI for a fleet of proxies",
		Long: `Serve the web UI for all proxies that write to an audit topic. Its /metrics show what no proxy
can report itself: the checks and findings of "ackproxy report", the lag of share groups, that a
proxy fell silent, and that a record's last delivery died with it.

The lag comes from the cluster that has the share groups. Its address comes from --upstream,
upstream.bootstrap or --from, in this order. The user needs Describe on the groups and their topics.
With --upstream and no --from, live shows the brokers' data alone, and needs no proxy.
With Read on the DLQ topics and on ackproxy-redrive.history, it counts the open dead letters.

With --group, several of these commands can share a fleet. In a pattern, * stands for any text and
? for one character. A leading ! leaves groups out. While live is behind, no check is ok.

` + cli.FromHelp + `

As on the admin port of a proxy, only users of this machine can open the web UI, unless
admin.readable_from is anywhere. If the topic cannot be read yet, live says why and waits.

Exit codes:
  0  stopped by SIGTERM or Ctrl-C
  1  the address is in use, or the topic can no longer be read
  2  the command line or the configuration is wrong`,
		Example: `  ackproxy live --from kafka://localhost:9092/ackproxy.audit
  ackproxy live --from kafka:ackproxy.audit -c reader.yaml --admin 127.0.0.1:8080
  ackproxy live --from kafka://audit-kafka:9092/ackproxy.audit --upstream kafka:9092
  ackproxy live --from kafka://localhost:9092/ackproxy.audit --group 'billing-*,!billing-test'
  ackproxy live --upstream localhost:9092`,
		Args: cobra.NoArgs,
	}

	from := cli.AddFromFlags(cmd)
	from.Serves = true
	cmd.Flags().String("admin", "",
		"serve the web UI, metrics and health checks at `ADDR` (default "+cli.DefaultAdmin+")")
	sourceFile := cli.AddSourceFlags(cmd, "the share groups")
	cli.AddDLQTopicFlag(cmd)
	groups := cmd.Flags().
		StringArray("group", nil, "show only the share groups that match `PATTERN,PATTERN`; may be repeated")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if from.URL == "" && !cli.NamesBrokers(cmd) {
			return cli.UsageErrorf("--from is missing (write --from kafka://HOST:PORT/TOPIC, or --upstream HOST:PORT for the brokers' data alone; " +
				"a single proxy serves its web UI on its admin port)")
		}

		limit, _ := config.ReadMemoryLimit() // without it, live only collects garbage later
		limit.Apply(memoryShare)
		var c config.Config
		var err error
		page := fleet.NewBrokersPage()
		subject := "the brokers"
		if from.URL == "" {
			c, err = from.Config(cmd)
		} else {
			var topic *kafkalog.Topic
			topic, c, err = from.Open(cmd)
			if err == nil {
				defer topic.Close()
				page = fleet.NewPage(topic, cli.Warn(cmd))
				page.SetTarget(remedy.Target{
					Program: suggest.ThisProgram(),
					Flags:   cli.ConnectionFlags(cmd, "from", "config"),
				})
				subject = topic.Name
			}
		}

		if err != nil {
			return err
		}

		if len(*groups) > 0 {
			patterns := strings.Join(*groups, ",")
			matches, err := newGroupMatcher(strings.Split(patterns, ","))
			if err != nil {
				return err
			}
			cli.WarnOfRegexps(cmd, "--group", "group", strings.FieldsFunc(patterns, isPatternSeparator)...)
			page.SelectGroups(patterns, matches)
		}

		if c.Admin.Listen == config.AdminNone {
			return cli.UsageErrorf("admin.listen is none, but the web UI needs an address (write --admin %s)",
				cli.DefaultAdmin)
		}

		source, err := newSourceClusterClient(cmd, from, *sourceFile)
		if err != nil {
			return err
		}
		defer source.Close()

		deadLetterClusters, err := from.DeadLetterClusters(cmd, *sourceFile)
		if err != nil {
			return err
		}

		ln, err := net.Listen("tcp", string(c.Admin.Listen))
		if err != nil {
			return cli.Failed(fmt.Errorf("%w (choose another address with --admin)", err))
		}

		ln = app.AcceptProxyHeaders(ln, c.Listen.ProxyProtocol.Prefixes())
		ctx, stop := signal.NotifyContext(cli.ContextOf(cmd), os.Interrupt, syscall.SIGTERM)
		cmd.PrintErrf("the web UI for %s is at http://%s/\n", subject, ln.Addr())
		var watching sync.WaitGroup
		defer watching.Wait()
		defer stop()

		expiry := prometheus.NewRegistry()
		if err := watchCertificates(ctx, cmd, from, *sourceFile, expiry); err != nil {
			return err
		}

		watching.Go(func() { page.WatchLag(ctx, source, cli.Warn(cmd)) })
		watching.Go(func() { page.WatchDeadLetters(ctx, deadLetterClusters, cli.Warn(cmd)) })
		return cli.ReadFailed(serveWebUI(ctx, page,
			app.NewHTTPServer(ln, page.Handler(c.Admin.ReadableFrom == config.Anywhere, expiry))))
	}
	return cmd
}

// watchCertificates logs unusable renewals of the client certificates and trust stores, and exports their expiry.
func watchCertificates(
	ctx context.Context,
	cmd *cobra.Command,
	from *cli.From,
	file string,
	r prometheus.Registerer,
) error {
	source, err := from.SourceCluster(cmd, file)
	if err != nil {
		return err
	}
	auditCluster, _, _ := from.Cluster(cmd) // without --from, there is none

	certificates := new(config.Config).OwnCertificates(source, auditCluster)
	warn := func(err error) { cli.Warn(cmd)("kafka_client.tls: " + err.Error()) }
	return cli.ReadFailed(app.WatchCertificates(ctx, nil, certificates, r, warn))
}

// newSourceClusterClient returns a client for the cluster that has the share groups. The caller must close it.
func newSourceClusterClient(cmd *cobra.Command, from *cli.From, file string) (*kgo.Client, error) {
	cluster, err := from.SourceCluster(cmd, file)
	if err != nil {
		return nil, err
	}

	cluster = from.WithBackoff(cluster)
	options, err := cluster.Options("ackproxy-reader")
	if err != nil {
		return nil, cli.UsageErrorf("the cluster for the lag: %w", err)
	}

	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, cli.UsageErrorf("the cluster for the lag: %w", err)
	}
	return client, nil
}

func serveWebUI(ctx context.Context, page *fleet.Page, server *app.AdminServer) error {
	ctx, cancel := context.WithCancel(ctx)
	served := make(chan error, 1)
	go func() {
		defer cancel()
		served <- server.Serve()
	}()
	err := page.Run(ctx)
	server.Close()
	return errors.Join(err, <-served)
}
