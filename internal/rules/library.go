package rules

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// givenBack returns the partitions whose Releases may be the client library's own, for records that the application has never
// seen. franz-go releases what it has fetched ahead when it closes, and when the application pauses a partition. The wire shows
// that only if the request closes the share session, or takes the partition out of it. Other Releases of libraries, for records
// that they cannot decode, look like the application's, and are failures too.
func givenBack(r *policy.Request) func(*policy.Partition) bool {
	if r.ClosesSession() {
		return func(*policy.Partition) bool { return true }
	}
	forgotten := map[policy.PartitionID]bool{}
	if r.Carrier == policy.ShareFetch && len(r.Frame) > 0 {
		var fetch codec.ShareFetchRequest
		_, body, _, _ := codec.DecodeRequestHeader(r.Frame, codec.KeyShareFetch)
		fetch.Decode(r.Frame[body:], body, r.APIVersion) // the proxy has decoded it before
		for topic := range fetch.ForgottenTopicsData.All() {
			for partition := range topic.Partitions.All() {
				forgotten[policy.PartitionID{Topic: topic.TopicID, Index: partition}] = true
			}
		}
	}
	return func(p *policy.Partition) bool { return forgotten[policy.PartitionID{Topic: p.TopicID, Index: p.Index}] }
}
