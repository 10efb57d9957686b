// Command client ADDRESS KEY ACTION... produces a record with the key, unless that is "-". It then takes one delivery
// for each action (accept, release, reject or crash), and prints the result of each acknowledgement.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	results := make(chan error, 100)
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ClientID("billing-1"), kgo.ShareGroup("billing"),
		kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, all kgo.ShareAckResults) { results <- all.Error() }))
	check(err)
	defer client.Close()

	if key := os.Args[2]; key != "-" {
		check(client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Key: []byte(key), Value: []byte("hello")}).FirstErr())
	}
	statuses := map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject}
	for _, action := range os.Args[3:] {
		fetches := client.PollRecords(ctx, 1)
		check(fetches.Err())
		if action == "crash" {
			os.Exit(0)
		}
		fetches.Records()[0].Ack(statuses[action])
		check(client.FlushAcks(ctx))
		fmt.Println(<-results)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
