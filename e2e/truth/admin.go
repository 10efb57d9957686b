package truth

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// administer does what the plan says.
func (r *run) administer(ctx context.Context) error {
	switch r.plan.admin {
	case changeLock:
		return r.Cluster.ShareGroup(ctx, r.Name, map[string]string{"share.record.lock.duration.ms": "2000"})
	case raiseLimit:
		return r.Cluster.ShareGroup(ctx, r.Name, map[string]string{"share.delivery.count.limit": fmt.Sprint(r.plan.limit + 2)})
	case resetOffsets:
		return r.reset(ctx)
	}
	time.Sleep(burst / 2) // so that members hold some of the records
	var all kadm.Offsets
	all.AddOffset(r.Name, 0, -1, -1) // up to the high watermark
	return testkit.Until(ctx, "records to be deleted", func(ctx context.Context) bool {
		deleted, err := r.Cluster.Admin().DeleteRecords(ctx, all)
		return err == nil && deleted.Error() == nil
	})
}

// reset makes the group consume a partition again. Brokers allow that only while the group has no members.
func (r *run) reset(ctx context.Context) error {
	var leaving sync.WaitGroup
	for _, m := range r.members {
		leaving.Go(func() { _ = m.leave() }) // if one stays, the reset fails
	}
	leaving.Wait()
	q := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	q.GroupID = r.Name
	q.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: r.Name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}}}
	var refusal error
	if err := testkit.Until(ctx, "the reset", func(ctx context.Context) bool {
		answer, err := q.RequestWith(ctx, r.Cluster.Client())
		if refusal = err; err == nil {
			refusal = kerr.ErrorForCode(answer.ErrorCode)
		}
		return refusal == nil && answer.Topics[0].Partitions[0].ErrorCode == 0
	}); err != nil {
		return errors.Join(err, refusal)
	}
	r.resetAt = time.Now()
	for _, m := range r.members {
		if err := r.begin(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// moveLeaders gives each partition another leader.
func (r *run) moveLeaders(ctx context.Context) error {
	for p := range int32(partitions) {
		time.Sleep(time.Duration(r.rng.Int64N(int64(burst / partitions)))) // a random moment
		leader, err := r.Cluster.Leader(ctx, r.Name, p)
		if err == nil {
			err = r.Cluster.MoveLeader(ctx, r.Name, p, max(leader, 0)%int32(len(r.Cluster.Nodes))+1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
