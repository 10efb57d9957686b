package wire

import (
	"fmt"
	"slices"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// AckTypes is the acknowledgement types that a plugin decides. Empty means all.
type AckTypes []int8

// Wants implements policy.Filter.
func (types AckTypes) Wants(r *policy.Request) bool {
	if len(types) == 0 {
		return true
	}
	for i := range r.Partitions {
		for _, acked := range r.Partitions[i].Ranges {
			if slices.Contains(types, acked.Type) {
				return true
			}
		}
	}
	return false
}

// AckTypesToProto translates the types. It returns an error for a number that is no type.
func AckTypesToProto(types AckTypes) (all []policyv1.AcknowledgeType, err error) {
	for _, ackType := range types {
		if ackType < policy.Gap || ackType > policy.Renew {
			return nil, fmt.Errorf("Interests.AckTypes has %d: use constants such as policy.Reject", ackType)
		}
		all = append(all, policyv1.AcknowledgeType(ackType))
	}
	return all, nil
}

// AckTypesFromProto returns each type once. It takes unknown types, because the plugin may be newer than the proxy.
func AckTypesFromProto(all []policyv1.AcknowledgeType) (types AckTypes) {
	for _, ackType := range all {
		types = append(types, int8(ackType))
	}
	slices.Sort(types)
	return slices.Compact(types)
}
