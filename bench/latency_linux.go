package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/paired"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
)

func latencyCommand(ctx context.Context, args []string) error {
	flags := newFlags("Usage: go run ./bench latency [flags]\n\nRoutes to one Kafka broker take turns with the same requests.")
	options := paired.Options{Out: os.Stdout}
	parts := flags.String("parts", "single,batches,pause", "what to measure")
	flags.StringVar(&options.Program, "ackproxy", "", "the binary; the default is built from the checkout")
	flags.StringVar(&options.Old, "old", "", "a binary to compare with")
	flags.IntVar(&options.Rounds, "rounds", 2000, "rounds of the part single")
	flags.DurationVar(&options.Pause, "pause", 3*time.Minute, "time between two Rejects in the part pause")
	if err := parse(flags, args, 0); err != nil {
		return err
	}
	options.Parts = strings.Split(*parts, ",")
	if err := options.Validate(); err != nil {
		return misuse{err}
	}

	dir, err := os.MkdirTemp("", "ackproxy-latency-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	options.Dir = dir

	if options.Program == "" {
		options.Program, err = peer.BuildAckproxy(ctx, dir)
		if err != nil {
			return fmt.Errorf("build ackproxy: %w", err)
		}
	}
	return paired.Run(ctx, options)
}
