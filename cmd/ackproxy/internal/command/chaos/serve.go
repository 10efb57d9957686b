//go:build !nochaos

package chaos

import (
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

const serveHelp = `Start a broker and a proxy that allows faults, on free ports of 127.0.0.1, for your own tests.
A missing topic is created with one partition, and the group begins at the earliest offset.
With --upstream, the topic and the group's setting remain afterwards. An existing group that begins
elsewhere is refused.

For an application in a container, set --listen and --advertise. Everybody who reaches that address
can then use the brokers. The admin port stays on 127.0.0.1, so only this machine can arm faults.

When it is ready, the command prints one line of JSON. Clients connect to "bootstrap". "admin" is
the address for "ackproxy chaos arm --admin", and for these HTTP routes:

  POST /chaos                  arm a fault: {"error": "INVALID_RECORD_STATE", "times": 1}
  GET  /chaos/struck?wait=30s  wait until a fault is injected, or learn why none was
  GET  /explain?group=orders&topic=orders&partition=0&offset=0    the state of a record
  POST /chaos/off              end all faults

Exit codes:
  0  stopped by SIGINT or SIGTERM, or by the end of its input
  1  could not start or continue
  2  the command line is wrong`

func newChaosServeCmd() *cobra.Command {
	var lock, rules string
	var untilStdinCloses bool
	traffic := chaos.Traffic{Partitions: 1}
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Start a broker and a proxy for your own tests",
		Long:  serveHelp,
		Example: "  ackproxy chaos serve --until-stdin-closes\n  ackproxy chaos serve --upstream localhost:9092 --topic purchases --group billing\n" +
			"  ackproxy chaos serve --listen 0.0.0.0:0 --advertise host.docker.internal",
		Args: cobra.NoArgs,
	}

	f := cmd.Flags()
	f.StringVar(&traffic.Topic, "topic", "orders", "the consumer reads the topic `NAME`")
	f.StringVar(&traffic.Group, "group", "orders", "the consumer joins the share group `NAME`")
	cli.AddKafkaFlags(cmd)
	f.StringSlice("upstream", nil, "use the Kafka brokers at `ADDR,ADDR` instead of starting one")
	f.StringVar(&lock, "lock", "5s", "the embedded broker locks a delivered record for this `TIME`")
	f.StringVar(&rules, "rules", "", "YAML `FILE` with rules for acknowledgements and deliveries")
	cli.AddListenFlags(cmd, "127.0.0.1:0", "0")
	f.BoolVar(&untilStdinCloses, "until-stdin-closes", false,
		"also stop when standard input ends, so that a killed test leaves no process behind")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		brokers, err := cli.UpstreamOfFlags(cmd)
		if err != nil {
			return err
		}

		traffic.Lock, err = settings.ParseDuration(lock)
		switch {
		case err != nil || traffic.Lock < time.Second || traffic.Lock > time.Hour:
			return cli.UsageErrorf("--lock: write a time from 1s to 1h")
		case f.Changed("lock") && brokers != nil:
			return cli.UsageErrorf(
				"--lock is only for the embedded broker: set share.record.lock.duration.ms of the group instead")
		case !topicname.IsLegal(traffic.Topic):
			return cli.UsageErrorf("--topic: %s", topicHint)
		case strings.TrimSpace(traffic.Group) == "":
			return cli.UsageErrorf("--group: write the name of a share group")
		}

		listen, err := cli.Listen(cmd)
		if err != nil {
			return err
		}

		ctx, stop := signal.NotifyContext(cli.ContextOf(cmd), os.Interrupt, syscall.SIGTERM)
		defer stop()

		if untilStdinCloses {
			go func() {
				_, _ = io.Copy(io.Discard, cmd.InOrStdin()) // an error ends the input, too
				stop()
			}()
		}

		err = consumertest.Serve(ctx, consumertest.Service{
			Traffic:  traffic,
			Upstream: brokers,
			Listen:   listen,
			Rules:    rules,
			Warn:     newWarningPrinter(cmd),
		}, cmd.OutOrStdout())
		if err != nil && ctx.Err() == nil {
			return cli.Failed(err)
		}

		return nil
	}
	return cmd
}

// newWarningPrinter returns a function that prints a warning.
func newWarningPrinter(cmd *cobra.Command) func(string) {
	return func(text string) { cmd.PrintErrln("warning: " + term.Visible(text)) }
}
