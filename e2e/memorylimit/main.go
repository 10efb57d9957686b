// Command memorylimit runs ackproxy with the policy dlq and no budgets in a cgroup, while consumers work off a
// backlog of large records. It prints a line for each limit and scenario. The exit status is 1 if ackproxy was killed,
// a delivery was used up unseen, or a dead letter is missing or not whole. It needs Linux and root.
//
//	go run ./e2e/memorylimit -limits 64,128
//
// With -outage, the audit topic is away instead, while so many records are delivered one by one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

var (
	limits   = flag.String("limits", "64,128", "memory limits in MiB, separated by commas")
	records  = flag.Int("records", 600, "records in the backlog")
	size     = flag.Int("size", 900_000, "bytes of each record")
	brokers  = flag.Int("brokers", 1, "number of brokers")
	stock    = flag.Bool("stock", false, "run dlq as a stock plugin")
	only     = flag.String("run", "", "regular expression that selects scenarios")
	outage   = flag.Int("outage", 0, "instead, deliver so many records in 64 MiB while the audit topic is away")
	metadata = flag.Bool("metadata", false, "instead, forward Metadata responses of 9 MiB in 64 MiB")
	parent   = flag.String("parent", defaultParent(), "cgroup in which to create the cgroups")
)

func main() {
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	dir, err := os.MkdirTemp("", "memorylimit-")
	if err == nil {
		err = runAll(ctx, dir)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "memorylimit: %v\nfiles are kept in %s\n", err, dir)
		os.Exit(1)
	}
	_ = os.RemoveAll(dir) // the result is printed
}

func runAll(ctx context.Context, dir string) error {
	selected, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	program, err := build(ctx, dir)
	if err != nil {
		return err
	}
	if *metadata {
		return runMetadata(ctx, program, dir)
	}
	if *outage > 0 {
		return runOutage(ctx, program, dir)
	}
	// The usual heap of the Java test client is too small for fetches of 50 MiB. This variable overrides its flags.
	if err := os.Setenv("_JAVA_OPTIONS", "-Xmx512m"); err != nil {
		return err
	}
	cluster, err := kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: *brokers})
	if err != nil {
		return err
	}
	defer cluster.Close()
	backlogs := map[bool]func() (backlog, error){ // by scenario.dense
		false: sync.OnceValues(func() (backlog, error) { return produceBacklog(ctx, cluster) }),
		true:  sync.OnceValues(func() (backlog, error) { return produceDense(ctx, cluster) }),
	}
	var failures []error
	for text := range strings.SplitSeq(*limits, ",") {
		limit, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return fmt.Errorf("-limits: %w", err)
		}
		for _, s := range scenarios {
			if !selected.MatchString(s.name) {
				continue
			}
			backlog, err := backlogs[s.dense]()
			if err != nil {
				return err
			}
			name := s.name + "-" + text
			t := &trial{scenario: s, cluster: cluster, backlog: backlog, group: name, dir: filepath.Join(dir, name)}
			result, err := t.run(ctx, program, limit<<20)
			fmt.Printf("limit=%dMiB scenario=%s %s\n", limit, s.name, result)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", name, err))
			}
		}
	}
	return errors.Join(failures...)
}

// build builds ackproxy as it is released, unless $E2E_ACKPROXY names a program.
func build(ctx context.Context, dir string) (string, error) {
	if program := os.Getenv("E2E_ACKPROXY"); program != "" {
		return program, nil
	}
	program := filepath.Join(dir, "ackproxy")
	return program, kafka.Run(ctx, "env", "CGO_ENABLED=0", "go", "build", "-ldflags=-s -w", "-o", program, "github.com/ackproxy/ackproxy/cmd/ackproxy")
}
