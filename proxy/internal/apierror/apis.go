package apierror

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// resultVisitor gets the result for a target. reset removes what a broker does not send with an error, and sets the
// message.
type resultVisitor func(t policy.Target, code *int16, reset func(message *string))

// apis says where each API has its targets and their results. An API that writes to several targets also needs filter
// and add.
var apis = map[int16]struct {
	targets func(kmsg.Request) []policy.Target
	results func(kmsg.Response, resultVisitor)
	writes  bool                                                // so targets can be withheld
	filter  func(m kmsg.Request, keep func(policy.Target) bool) // removes targets
	add     func(kmsg.Response, []policy.Target)                // adds empty results
}{
	codec.KeyProduce: {
		targets: listProduceTargets,
		results: visitProduceResults,
		writes:  true,
		filter:  filterProducePartitions,
		add:     addProduceResults,
	},
	codec.KeyMetadata:          {targets: listMetadataTargets, results: visitMetadataResults},
	codec.KeyFindCoordinator:   {targets: listCoordinatorTargets, results: visitCoordinatorResults},
	int16(kmsg.InitProducerID): {targets: wholeRequestTarget, results: visitProducerIDResult, writes: true},
	int16(kmsg.EndTxn):         {targets: wholeRequestTarget, results: visitEndTxnResult, writes: true},
}

func wholeRequestTarget(kmsg.Request) []policy.Target { return []policy.Target{{}} }

func listProduceTargets(m kmsg.Request) (all []policy.Target) {
	for _, t := range m.(*kmsg.ProduceRequest).Topics {
		for _, p := range t.Partitions {
			all = append(all, policy.Target{Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition})
		}
	}
	return all
}

func filterProducePartitions(m kmsg.Request, keep func(policy.Target) bool) {
	r := m.(*kmsg.ProduceRequest)
	for i, t := range r.Topics {
		r.Topics[i].Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.ProduceRequestTopicPartition) bool {
			return !keep(policy.Target{Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition})
		})
	}
	r.Topics = slices.DeleteFunc(r.Topics, func(t kmsg.ProduceRequestTopic) bool { return len(t.Partitions) == 0 })
}

func addProduceResults(m kmsg.Response, targets []policy.Target) {
	r := m.(*kmsg.ProduceResponse)
	for _, t := range targets {
		i := slices.IndexFunc(r.Topics, func(o kmsg.ProduceResponseTopic) bool {
			return o.Topic == t.Topic && o.TopicID == t.TopicID
		})
		if i < 0 {
			i = len(r.Topics)
			r.Topics = append(r.Topics, kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID})
		}
		p := kmsg.NewProduceResponseTopicPartition()
		p.Partition = t.Partition
		r.Topics[i].Partitions = append(r.Topics[i].Partitions, p)
	}
}

func visitProduceResults(m kmsg.Response, visit resultVisitor) {
	for _, t := range m.(*kmsg.ProduceResponse).Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			visit(policy.Target{Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition}, &p.ErrorCode,
				func(message *string) {
					p.BaseOffset = -1
					p.LogAppendTime = -1
					p.ErrorMessage = message
				})
		}
	}
}

func listMetadataTargets(m kmsg.Request) (all []policy.Target) {
	r := m.(*kmsg.MetadataRequest)
	if r.Topics == nil || (r.Version == 0 && len(r.Topics) == 0) {
		return wholeRequestTarget(m)
	}

	for _, t := range r.Topics {
		if t.TopicID != [16]byte{} {
			all = append(all, policy.Target{TopicID: t.TopicID})
		} else if t.Topic != nil && *t.Topic != "" {
			all = append(all, policy.Target{Topic: *t.Topic})
		}
	}
	return all
}

// visitMetadataResults visits each topic twice, because the request may have its id or its name.
func visitMetadataResults(m kmsg.Response, visit resultVisitor) {
	topics := m.(*kmsg.MetadataResponse).Topics
	for i := range topics {
		t := &topics[i]
		reset := func(*string) { t.Partitions = nil }
		visit(policy.Target{TopicID: t.TopicID}, &t.ErrorCode, reset)
		if t.Topic != nil {
			visit(policy.Target{Topic: *t.Topic}, &t.ErrorCode, reset)
		}
	}
}

// batchedCoordinatorsVersion is the first version of FindCoordinator with a list of keys.
const batchedCoordinatorsVersion = 4

func listCoordinatorTargets(m kmsg.Request) (all []policy.Target) {
	r := m.(*kmsg.FindCoordinatorRequest)
	switch {
	case r.CoordinatorType != 0: // the keys are not groups
		return wholeRequestTarget(m)
	case r.Version < batchedCoordinatorsVersion:
		return []policy.Target{{Group: r.CoordinatorKey}}
	}

	for _, key := range r.CoordinatorKeys {
		if key != "" {
			all = append(all, policy.Target{Group: key})
		}
	}
	return all
}

func visitCoordinatorResults(m kmsg.Response, visit resultVisitor) {
	r := m.(*kmsg.FindCoordinatorResponse)
	if r.Version < batchedCoordinatorsVersion {
		visit(policy.Target{}, &r.ErrorCode, func(message *string) {
			r.NodeID = -1
			r.Host = ""
			r.Port = -1
			r.ErrorMessage = message
		})
	}

	for i := range r.Coordinators {
		c := &r.Coordinators[i]
		visit(policy.Target{Group: c.Key}, &c.ErrorCode, func(message *string) {
			c.NodeID = -1
			c.Host = ""
			c.Port = -1
			c.ErrorMessage = message
		})
	}
}

func visitProducerIDResult(m kmsg.Response, visit resultVisitor) {
	r := m.(*kmsg.InitProducerIDResponse)
	visit(policy.Target{}, &r.ErrorCode, func(*string) {
		r.ProducerID = -1
		r.ProducerEpoch = -1
	})
}

func visitEndTxnResult(m kmsg.Response, visit resultVisitor) {
	r := m.(*kmsg.EndTxnResponse)
	visit(policy.Target{}, &r.ErrorCode, func(*string) {
		r.ProducerID = -1
		r.ProducerEpoch = -1
	})
}
