package rules

import (
	"sort"

	"github.com/ackproxy/ackproxy/policy"
)

// mayBeLibraryRelease reports whether a Release may be the client library's own, for records that the application has
// never seen. franz-go releases what it has fetched ahead when it closes, and when the application pauses a partition.
// The wire shows that only if the request closes the share session, or if the partition has left it since the delivery.
// That can be in the same request or in an earlier one. kafkats opens its session with a fetch that does not wait, and
// releases what that brings. Other Releases of libraries, for records that they cannot decode, look like the
// application's, and are failures too.
func mayBeLibraryRelease(r *policy.Request, s ackedRange) bool {
	if r.ClosesSession() {
		return true
	}
	if r.Leases == nil {
		return false
	}
	left := r.Leases.LeftSession(policy.PartitionID{Topic: s.TopicID, Index: s.Index})
	i := sort.Search(len(s.Acquired), func(i int) bool { return s.Acquired[i].Last >= s.First })
	return i < len(s.Acquired) && left.After(s.Acquired[i].Acquired)
}
