package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// producerIDDeniedError is the refusal of a producer id. Apache Kafka gives one to whoever may write to some topic, but
// other authorizers want a permission on the cluster.
type producerIDDeniedError struct{}

// Error names the permission.
func (producerIDDeniedError) Error() string {
	return "CLUSTER_AUTHORIZATION_FAILED: the user gets no producer id (allow Write on the topic, and IdempotentWrite on the cluster; with IAM, kafka-cluster:WriteDataIdempotently)"
}

// Summary keeps the permission in notices, which otherwise have only the name of the code.
func (e producerIDDeniedError) Summary() string { return e.Error() }

// Unwrap returns the code.
func (producerIDDeniedError) Unwrap() error { return kerr.ClusterAuthorizationFailed }

// ExplainProduce names the missing permission if an error from producing is the refusal of a producer id.
func ExplainProduce(err error) error {
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return producerIDDeniedError{}
	}
	return err
}

// CheckProducerID asks for a producer id, as each idempotent producer does before its first record.
func CheckProducerID(ctx context.Context, r kmsg.Requestor) error {
	for {
		resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, r)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err == nil {
			return nil
		}
		if !kerr.IsRetriable(err) || ctx.Err() != nil {
			return ExplainProduce(fmt.Errorf("ask for a producer id: %w", err))
		}
		time.Sleep(retryBackoff) // a new broker has no ids yet
	}
}
