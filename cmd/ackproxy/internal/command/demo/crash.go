package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	// crashName is the client id of the consumer that crashes.
	crashName = "crashing"
	// crashEvery is shorter than the time that the proxy's recent events cover, so that a report always has a crash.
	crashEvery = 2 * time.Minute
	// crashRecords is how many records it takes with it, at most.
	crashRecords = 5
)

// runCrashingConsumers starts a consumer again and again, which receives a few records and dies without closing its
// session.
func runCrashingConsumers(ctx context.Context, stop <-chan struct{}, s *environment, note func(string)) {
	for n := 1; !isClosed(stop); n++ {
		err := fetchAndCrash(ctx, stop, s, fmt.Sprintf("%s-%d", crashName, n))
		if err != nil && ctx.Err() == nil {
			note(crashName + ": " + err.Error())
		}
		if contexts.Sleep(ctx, crashEvery) != nil {
			return
		}
	}
}

// fetchAndCrash fetches until it holds records, and drops its connection. It sends its requests itself, because a
// client library would close its session.
func fetchAndCrash(ctx context.Context, stop <-chan struct{}, s *environment, memberID string) error {
	cl, err := s.newClient(crashName + onPurpose)
	if err != nil {
		return err
	}
	defer cl.Close()

	// the client has to know the broker first
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl); err != nil {
		return err
	}

	name := topicNames[len(topicNames)-1]
	leader := cl.Broker(int(s.cluster.LeaderFor(name, 0)))
	req := kmsg.NewPtrShareFetchRequest()
	req.GroupID = kmsg.StringPtr(group)
	req.MemberID = &memberID
	req.MaxWaitMillis = int32(fetchWait.Milliseconds())
	req.MinBytes = 1
	req.MaxBytes = 1 << 20
	req.MaxRecords = crashRecords
	req.BatchSize = crashRecords
	req.Topics = []kmsg.ShareFetchRequestTopic{
		{
			TopicID:    s.cluster.TopicInfo(name).TopicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}},
		},
	}

	for ; !isClosed(stop); req.ShareSessionEpoch++ {
		resp, err := req.RequestWith(ctx, leader)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if errors.Is(err, kerr.ShareSessionNotFound) { // kgo has replaced a connection that was slow
			req.ShareSessionEpoch = -1
			continue
		}
		if err != nil || hasAcquiredRecords(resp) {
			return err
		}
	}

	return nil
}

func hasAcquiredRecords(resp *kmsg.ShareFetchResponse) bool {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if len(p.AcquiredRecords) > 0 {
				return true
			}
		}
	}
	return false
}
