package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
)

// read runs a command of ackproxy on the audit topic.
func (r *rig) read(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, r.program, append(args, "-c", r.path(replicaHost(1)+".yaml"), "--from", "kafka:"+auditTopic)...)
}

// verify prints the result of "ackproxy audit verify", and reports whether the log is whole.
func (r *rig) verify(ctx context.Context, out io.Writer) (ok bool) {
	text, err := r.read(ctx, "audit", "verify").CombinedOutput()
	fmt.Fprintf(out, "\naudit verify:\n%s", text)
	return err == nil
}

// checkpoint is what the rig notes after a step.
type checkpoint struct {
	step     string
	at       time.Duration
	levels   []string
	findings string
}

// levels are those of the first replica of the gateway and of the page, which no fault restarts.
var levels = []string{
	`process_resident_memory_bytes{pod="gateway-1"} / 2^20`, `process_open_fds{pod="gateway-1"}`, `scrape_samples_scraped{pod="gateway-1"}`,
	`process_resident_memory_bytes{pod="live"} / 2^20`, `process_open_fds{pod="live"}`, `scrape_samples_scraped{pod="live"}`,
}

func (r *rig) checkpoint(ctx context.Context, first period) checkpoint {
	c := checkpoint{step: first.title(), at: time.Since(r.producer.began).Round(time.Second), findings: r.reported(ctx, first.from)}
	for _, query := range levels {
		value, err := r.prometheus.Value(ctx, query)
		if err != nil {
			c.levels = append(c.levels, "?")
		} else {
			c.levels = append(c.levels, fmt.Sprintf("%.0f", value))
		}
	}
	c.levels = append(c.levels, fmt.Sprintf("%.1f", float64(sizeOf(r.path(replicaHost(1)+".state")))/(1<<20)))
	return c
}

// sizeOf adds up the files of a directory. It leaves out those that vanish meanwhile.
func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

func printCheckpoints(out io.Writer, all []checkpoint) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "\nAFTER\tTIME\tGATEWAY MiB\tFILES\tSERIES\tPAGE MiB\tFILES\tSERIES\tSTATE MiB\tREPORT FINDS")
	for _, c := range all {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", c.step, c.at, strings.Join(c.levels, "\t"), c.findings)
	}
}
