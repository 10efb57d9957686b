package kafkaclient

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

// StartFlush ends the linger of the records that a producer has buffered. It does not wait for them.
func StartFlush(client *kgo.Client) {
	if client.BufferedProduceRecords() == 0 {
		return
	}
	cancelledCtx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = client.Flush(cancelledCtx) // it starts to send before it checks the context
}
