// This program removes the directory of an open spool, repairs it as 6424cee can, and prints what is left.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

func main() {
	dir, err := os.MkdirTemp("", "state")
	check(err)
	defer os.RemoveAll(dir)

	lost := func(l spool.Loss) { fmt.Println("lost", l.Entries) }
	store, err := spool.Open(dir+"/spool", spool.Options{MaxBytes: 1 << 20, Lost: lost})
	check(err)
	queue, err := store.Queue("orders")
	check(err)
	check(queue.Append(context.Background(), []byte("one")))
	check(os.Rename(dir+"/spool", dir+"/trash"))
	fmt.Println(store.Repair(), store.Problem(), store.Locked())
	check(store.Close())

	check(spool.Read(dir+"/spool", func(queue string, e spool.Entry) error {
		fmt.Println(queue, string(e.Data))
		return nil
	}))
	fmt.Println(redrive.DefaultBatchRecords, redrive.MaxBatchRecords)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
