package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/brokerwait"
)

// BrokerWaitLimits apply to each command line. Only tests change them.
var BrokerWaitLimits = brokerwait.DefaultLimits

// brokerWatches has a *brokerwait.Watch for the root of each command line that runs. A cobra.Command has no field
// for it, and tests run several command lines at once.
var brokerWatches sync.Map

// startBrokerWatch gives a command line one watch for all its Kafka clients. If the watch gives up, the context ends.
func startBrokerWatch(root *cobra.Command, errs io.Writer) (stop func()) {
	erase := ""
	if term.IsTerminal(errs) { // a progress line may be there
		erase = "\r\x1b[K"
	}
	warn := func(text string) { fmt.Fprintln(errs, erase+"warning: "+term.Visible(text)) }

	ctx, giveUp := context.WithCancelCause(ContextOf(root))
	watch := brokerwait.New(BrokerWaitLimits, warn, giveUp)
	root.SetContext(ctx)
	brokerWatches.Store(root, watch)
	return func() {
		brokerWatches.Delete(root)
		watch.Stop()
	}
}

func brokerWatch(cmd *cobra.Command) (watch *brokerwait.Watch, exists bool) {
	stored, _ := brokerWatches.Load(cmd.Root())
	watch, exists = stored.(*brokerwait.Watch)
	return watch, exists
}

// WatchBrokers returns the options for the Kafka clients of a command that ends by itself. The command then warns if
// brokers do not respond, and its context ends after minutes without progress.
func WatchBrokers(cmd *cobra.Command, connection []kgo.Opt) []kgo.Opt {
	return WatchBrokersOnDemand(cmd, connection, nil)
}

// WatchBrokersOnDemand is like WatchBrokers, for a client that the command needs only while demand is active.
func WatchBrokersOnDemand(cmd *cobra.Command, connection []kgo.Opt, demand *brokerwait.Demand) []kgo.Opt {
	if watch, exists := brokerWatch(cmd); exists {
		return watch.OptionsOnDemand(connection, demand)
	}
	return connection
}

// AwaitBrokers is like WatchBrokers, for a few queries with clients and time-outs of their own. The caller must call
// done.
func AwaitBrokers(cmd *cobra.Command) (done func()) {
	watch, exists := brokerWatch(cmd)
	if !exists {
		return func() {}
	}
	watch.KeepWaiting()
	return watch.Await()
}

// KeepWaitingForBrokers makes a command only warn of silent brokers. It is for one that has a time-out flag, or no end.
func KeepWaitingForBrokers(cmd *cobra.Command) {
	if watch, exists := brokerWatch(cmd); exists {
		watch.KeepWaiting()
	}
}

// GaveUpOnBrokers returns why the command has stopped waiting for brokers, or nil.
func GaveUpOnBrokers(cmd *cobra.Command) error {
	if cause := context.Cause(ContextOf(cmd)); errors.Is(cause, brokerwait.ErrNoProgress) {
		return cause
	}
	return nil
}

// withBrokerWaitError makes a command fail if it has stopped waiting, because its output may be incomplete.
func withBrokerWaitError(root *cobra.Command, err error) error {
	cause := GaveUpOnBrokers(root)
	exit, isExit := errors.AsType[*ExitError](err)
	switch {
	case cause == nil, errors.Is(err, cause):
		return err
	case isExit && exit.Err != nil:
		return Failed(errors.Join(cause, exit.Err))
	}
	return Failed(cause)
}
