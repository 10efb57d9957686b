// Command embedded runs the proxy in its own process, with an audit log and dead letters.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/proxy"
)

func main() {
	config := proxy.Defaults()
	config.Log = zerolog.New(os.Stderr).Level(zerolog.InfoLevel)
	flag.StringVar(&config.Upstream[0], "upstream", "localhost:9092", "a broker")
	flag.StringVar(&config.Bootstrap, "listen", "127.0.0.1:19092", "where consumers connect")
	flag.IntVar(&config.BrokerPortsBase, "broker-ports", 19100, "broker N is served on this port + N")
	flag.StringVar(&config.StateDir, "state", "ackproxy-state", "a directory on a durable disk")
	flag.Parse()

	if err := run(config); err != nil {
		log.Fatal(err)
	}
}

func run(config proxy.Config) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	auditor, err := audit.New(audit.Config{
		Sinks:    []audit.Sink{{Type: audit.File, Path: "audit.jsonl"}},
		StateDir: config.StateDir,
		OnError:  func(err error) { config.Log.Error().Err(err).Msg("audit log") },
	})
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err = errors.Join(err, auditor.Close(ctx))
	}()

	deadLetters, err := dlq.New(ctx, "dlq", []byte(`{"topic": "dlq.{topic}"}`), dlq.Deps{
		Upstream: &dlq.Upstream{Bootstrap: config.Upstream},
		StateDir: config.StateDir,
		Log:      &config.Log,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, deadLetters.Close()) }()

	config.Observers = []policy.Observer{auditor}
	// Add your own policies in any place. The filter only saves time.
	config.Policies, err = policy.NewChain(policy.Member{Policy: deadLetters, Filter: deadLetters})
	if err != nil {
		return err
	}

	server, err := proxy.New(config)
	if err != nil {
		return err
	}
	go server.Serve(context.Background())
	config.Log.Info().Str("address", server.Addr()).Msg("listening")

	<-ctx.Done()
	return server.Shutdown(context.Background()) // lets consumers finish, for at most config.DrainTimeout
}
