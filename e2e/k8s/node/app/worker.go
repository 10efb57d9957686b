package main

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// work posts each job to a provider. It releases the jobs that fail, and has no code for retries.
func work(ctx context.Context) error {
	member, err := kgo.NewClient(
		kgo.SeedBrokers(os.Getenv("KAFKA_BOOTSTRAP_SERVERS")),
		kgo.SASL(plain.Auth{User: "billing", Pass: os.Getenv("PASSWORD")}.AsMechanism()),
		kgo.ShareGroup(os.Getenv("GROUP")),
		kgo.ConsumeTopics(strings.Fields(os.Getenv("TOPICS"))...),
		kgo.FetchMaxWait(500*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer member.Close()

	provider := http.Client{Timeout: 5 * time.Second}
	for ctx.Err() == nil {
		for _, job := range member.PollFetches(ctx).Records() {
			status := kgo.AckRelease
			if response, err := provider.Post(os.Getenv("PROVIDER"), "text/plain", bytes.NewReader(job.Value)); err == nil {
				response.Body.Close()
				if response.StatusCode == http.StatusOK {
					status = kgo.AckAccept
				}
			}
			job.Ack(status)
		}
		_ = member.FlushAcks(ctx) // a job whose acknowledgement has failed comes again
	}
	return nil
}
