// Package embedded starts the brokers that run inside a command. They are franz-go's kfake, patched in three ways. As
// on Kafka, a fetch for no records delivers none, and a member that leaves its group keeps its records: pauses, rates
// and member removals rely on that. And a fetch always reports the errors of its acknowledgements.
package embedded

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// renewVersion is the first version of ShareFetch that can be a renewal. Its response has the form of version 1.
const renewVersion = 2

// NewCluster starts brokers. The caller must close them.
func NewCluster(options ...kfake.Opt) (*kfake.Cluster, error) {
	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		return nil, err
	}

	all := sessions{}
	cluster.ControlKey(codec.KeyShareFetch, func(r kmsg.Request) (kmsg.Response, error, bool) {
		fetch := r.(*kmsg.ShareFetchRequest)
		fetch.MemberID = aliasMemberIDForSessions(fetch.MemberID)
		all.turnZeroRecordFetchIntoRenewal(cluster.CurrentNode(), fetch)
		if hasAcknowledgements(fetch) { // kfake forgets their errors if the fetch waits for records
			fetch.MaxWaitMillis = 0
		}
		return nil, nil, false
	})

	cluster.ControlKey(codec.KeyShareAcknowledge, func(r kmsg.Request) (kmsg.Response, error, bool) {
		ack := r.(*kmsg.ShareAcknowledgeRequest)
		ack.MemberID = aliasMemberIDForSessions(ack.MemberID)
		return nil, nil, false
	})
	return cluster, nil
}

func hasAcknowledgements(fetch *kmsg.ShareFetchRequest) bool {
	for _, t := range fetch.Topics {
		for _, p := range t.Partitions {
			if len(p.AcknowledgementBatches) > 0 {
				return true
			}
		}
	}
	return false
}

// aliasMemberIDForSessions returns another id for the sessions of a member. kfake ends the sessions and locks that have
// the id of a member that leaves. An invalid id stays, so that it is refused.
func aliasMemberIDForSessions(member *string) *string {
	const maxIDLength = 36
	if member == nil || *member == "" || len(*member) > maxIDLength {
		return member
	}
	sum := sha256.Sum256([]byte(*member))
	return new(hex.EncodeToString(sum[:maxIDLength/2]))
}

type session struct {
	broker        int32
	group, member string
}

type partition struct {
	topic [16]byte
	index int32
}

// sessions has the partitions that each session has named in fetches for no records, and that kfake has not seen yet.
// kfake calls its hooks one at a time.
type sessions map[session][]partition

// turnZeroRecordFetchIntoRenewal turns a fetch for no records into a renewal, which applies acknowledgements and
// acquires nothing.
func (s sessions) turnZeroRecordFetchIntoRenewal(broker int32, fetch *kmsg.ShareFetchRequest) {
	if fetch.GroupID == nil || fetch.MemberID == nil || fetch.Version < 1 {
		return
	}

	key := session{broker: broker, group: *fetch.GroupID, member: *fetch.MemberID}
	postponed := slices.DeleteFunc(s[key], func(p partition) bool {
		return fetch.ShareSessionEpoch <= 0 || forgetsPartition(fetch, p)
	})
	delete(s, key)

	switch {
	case fetch.ShareSessionEpoch < 0, fetch.IsRenewAck:
	case fetch.MaxRecords > 0:
		for _, p := range postponed {
			addPartition(fetch, p)
		}
		return
	default:
		postponed = append(postponed, convertToRenewal(fetch)...)
	}

	if len(postponed) > 0 {
		s[key] = postponed
	}
}

// convertToRenewal removes the partitions without acknowledgements, which kfake refuses in a renewal, and returns them.
func convertToRenewal(fetch *kmsg.ShareFetchRequest) (removed []partition) {
	fetch.Version = max(fetch.Version, renewVersion)
	fetch.IsRenewAck = true
	fetch.MaxRecords = 0
	fetch.MaxBytes = 0
	fetch.MinBytes = 0
	fetch.MaxWaitMillis = 0

	for i := range fetch.Topics {
		t := &fetch.Topics[i]
		var kept []kmsg.ShareFetchRequestTopicPartition
		for _, p := range t.Partitions {
			if len(p.AcknowledgementBatches) > 0 {
				kept = append(kept, p)
			} else {
				removed = append(removed, partition{topic: t.TopicID, index: p.Partition})
			}
		}
		t.Partitions = kept
	}

	return removed
}

func addPartition(fetch *kmsg.ShareFetchRequest, p partition) {
	fetch.Topics = append(fetch.Topics, kmsg.ShareFetchRequestTopic{
		TopicID:    p.topic,
		Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.index}},
	})
}

func forgetsPartition(fetch *kmsg.ShareFetchRequest, p partition) bool {
	return slices.ContainsFunc(fetch.ForgottenTopicsData, func(t kmsg.ShareFetchRequestForgottenTopicsData) bool {
		return t.TopicID == p.topic && slices.Contains(t.Partitions, p.index)
	})
}
