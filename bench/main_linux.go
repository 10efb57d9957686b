// Command bench compares ackproxy with other proxies, on one machine and in one run. README.md has the method and the results.
//
//	go run ./bench headline   the default configuration, about 15 minutes
//	go run ./bench            chosen contenders and loads
//	go run ./bench install    fetch Kroxylicious and Kafka from Maven Central
//	go run ./bench dlq        memory while the dead-letter cluster is down
//	go run ./bench kill       audit events after a kill of a saturated proxy
//	go run ./bench latency    added latency and round trips on real Kafka
//	go run ./bench sni        one port for all brokers, against one for each
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

// commands has the commands by their first argument. Names with an underscore are for child processes.
var commands = map[string]func(context.Context, []string) error{
	"dlq":      dlqCommand,
	"headline": headlineCommand,
	"install":  installCommand,
	"kill":     killCommand,
	"latency":  latencyCommand,
	"sni":      sniCommand,
	"_load":    loadRole,
	"_broker":  brokerRole,
}

// misuse is an error in the arguments. The exit status is 2.
type misuse struct{ error }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	args, command := os.Args[1:], peersCommand
	if len(args) > 0 {
		if c, ok := commands[args[0]]; ok {
			command, args = c, args[1:]
		}
	}
	err := command(ctx, args)
	stop()
	var wrong misuse
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.As(err, &wrong):
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(2)
	default:
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// newFlags returns a set of flags. -h prints usage.
func newFlags(usage string) *flag.FlagSet {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.Usage = func() {
		fmt.Fprint(os.Stderr, usage, "\n\n")
		f.PrintDefaults()
	}
	return f
}

// parse reads the flags. It returns an error unless exactly wanted arguments are left and -o is a known format.
func parse(f *flag.FlagSet, args []string, wanted int) error {
	if err := f.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return err
		}
		os.Exit(2) // the flag package has printed the reason
	}
	if f.NArg() != wanted {
		return misuse{fmt.Errorf("%d arguments, not %d: see -h", f.NArg(), wanted)}
	}
	if o := f.Lookup("o"); o != nil && o.Value.String() != "text" && o.Value.String() != "json" {
		return misuse{fmt.Errorf("-o %s: text or json", o.Value)}
	}
	return nil
}
