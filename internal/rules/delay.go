package rules

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
)

// maxDelay leaves the broker a second of the five by which franz-go lets a ShareFetch exceed its wait.
const maxDelay = 4 * time.Second

// delayForDelivery returns the delay for a delivery count.
func (d *Do) delayForDelivery(deliveryCount int16) time.Duration {
	delay := d.Delay
	for n := int16(1); d.Double && n < deliveryCount && delay < maxDelay; n++ {
		delay *= 2
	}
	return delay
}

// totalDelayUpTo returns the sum of the delays of all deliveries up to a count.
func (d *Do) totalDelayUpTo(deliveryCount int16) (total time.Duration) {
	for n := range min(deliveryCount, maxDeliveryLimit) {
		total += min(d.delayForDelivery(n+1), maxDelay)
	}
	return total
}

// maxDelayWithinLocks returns how long after its arrival the locks let a request be forwarded, and what else its member
// holds. A delay holds the whole connection.
func maxDelayWithinLocks(r *policy.Request) (longest time.Duration, other otherHeldRecords) {
	if r.ClosesSession() || r.RenewAck || slices.ContainsFunc(r.Partitions, hasAccept) {
		return 0, other
	}

	longest = maxDelay
	// the group's lock duration; a record that was renewed seems to have a longer one
	lock := time.Duration(math.MaxInt64)
	var delivered time.Time
	var redelivered bool

	for i := range r.Partitions {
		for _, a := range r.Partitions[i].Acquired {
			delivered = times.Later(delivered, a.Acquired)
			redelivered = redelivered || a.DeliveryCount > 1
			longest = min(longest, nearlyHalf(a.LockUntil.Sub(r.Received)))
			lock = min(lock, a.LockUntil.Sub(a.Acquired))
		}
	}

	protect := func(_ string, partition policy.PartitionID, held policy.Acquisition) bool {
		left := held.LockUntil.Sub(r.Received)
		if left > 0 && !acknowledgesWholeLease(r, partition, &held) {
			// The member still has to work on these. It may acknowledge them one by one, and meet a delay each time. So
			// the second half of their lock has none.
			length := min(lock, held.LockUntil.Sub(held.Acquired))
			longest = min(longest, nearlyHalf(left), left-length/2)
			if held.Forwarded == 0 || held.Forwarded == policy.Renew {
				other.addLease(held.LockUntil.Add(-length), !redelivered && held.Acquired.Equal(delivered))
			}
		}
		return true
	}

	if member := r.Leases; member != nil {
		member.Leases(protect)
		member.Everywhere().Leases(protect) // a member that waits for this response works on nothing else
	}
	return max(longest, 0), other
}

func (r *otherHeldRecords) addLease(lockBegan time.Time, sameBatch bool) {
	if r.since.IsZero() || lockBegan.Before(r.since) {
		r.since = lockBegan
	}
	r.sameBatch = r.sameBatch || sameBatch
}

// nearlyHalf leaves room for a timer that is late.
func nearlyHalf(d time.Duration) time.Duration { return d / 20 * 9 }

func hasAccept(p policy.Partition) bool {
	return slices.ContainsFunc(p.Ranges, func(r policy.Range) bool { return r.Type == policy.Accept })
}

// acknowledgesWholeLease reports whether a request has an acknowledgement for each offset of a lease.
func acknowledgesWholeLease(r *policy.Request, partition policy.PartitionID, held *policy.Acquisition) bool {
	i := slices.IndexFunc(r.Partitions, func(p policy.Partition) bool {
		return p.Index == partition.Index && p.TopicID == partition.Topic
	})
	if i < 0 {
		return false
	}

	ranges := r.Partitions[i].Ranges
	next := held.First
	for _, one := range ranges[sort.Search(len(ranges), func(i int) bool { return ranges[i].Last >= next }):] {
		if one.First > next {
			return false
		}
		if one.Last >= held.Last {
			return true
		}
		next = one.Last + 1
	}

	return false
}
