// This program uses the audit's writer and the spool as 603c00e has them, and prints what they do.
package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

func main() {
	dir, err := os.MkdirTemp("", "state")
	check(err)
	defer os.RemoveAll(dir)
	writeAudit(dir)
	useSpool(dir + "/spool")
}

func writeAudit(dir string) {
	var log bytes.Buffer
	auditor, err := audit.New(audit.Config{
		Instance: "proxy",
		Sinks:    []audit.Sink{{Type: audit.Writer, W: &log}},
		StateDir: dir,
		Journal:  audit.Journal{MaxBytes: 1 << 20, Intents: audit.IntentsRequired},
		Digest:   audit.Digest{Every: time.Hour},
	})
	check(err)
	auditor.Control("missed", audit.Field{Name: "outcomes", Value: uint64(7)})
	check(auditor.Close(context.Background()))

	for line := range bytes.Lines(log.Bytes()) {
		e, err := event.Parse(line)
		check(err)
		fmt.Println(e.Stream.Seq, e.Type, e.Proxy.Instance, e.Control.Kind, e.Control.Outcomes)
	}
	stats := auditor.Stats()
	fmt.Println(stats.Written, stats.Held, stats.Dropped, stats.Queued, stats.HeadSeq)
}

func useSpool(dir string) {
	store, err := spool.Open(dir, spool.Options{MaxBytes: 1 << 20})
	check(err)
	queue, err := store.Queue("orders")
	check(err)
	check(queue.Append(context.Background(), []byte("one")))
	check(queue.Append(context.Background(), []byte("two")))
	entries, err := queue.Next(1)
	check(err)
	check(queue.Done(entries))
	check(store.Close())

	check(spool.Read(dir, func(queue string, e spool.Entry) error {
		fmt.Println(queue, string(e.Data))
		return nil
	}))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
