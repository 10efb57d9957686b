// Package match selects acknowledgements for the rules of the policies chaos and rules. Start with [Selector].
package match

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// Type is a type of acknowledgement.
type Type uint8

// Fetch stands in the place of a Type in a rule that acts on deliveries.
const Fetch Type = 5

// TypeNames has the name of each Type.
var TypeNames = [...]string{"gap", "accept", "release", "reject", "renew", Fetch: "fetch"}

// Selector has the conditions of a rule. A nil field matches everything. Of several values, one must match.
type Selector struct {
	Group, Topic, ClientID, Member, Principal []pattern.Pattern

	Source        []pattern.Network
	Partitions    []int32
	Offsets       *Offsets
	Type          []Type
	DeliveryCount *Counts
}

// MatchesMember checks the group, the member and the client of a request.
func (s *Selector) MatchesMember(r *policy.Request) bool {
	return isUnsetOrMatchesAny(s.Group, r.GroupID) && isUnsetOrMatchesAny(s.Member, r.MemberID) && s.MatchesClient(r)
}

// MatchesGroup checks the name of a group.
func (s *Selector) MatchesGroup(name string) bool { return pattern.MatchesAny(s.Group, name) }

// MatchesClient checks the client of a request.
func (s *Selector) MatchesClient(r *policy.Request) bool {
	return isUnsetOrMatchesAny(s.ClientID, r.ClientID) && pattern.MatchesAny(s.Principal, r.Principal.Name) &&
		(s.Source == nil || (r.Conn != nil && pattern.Within(s.Source, r.Conn.Client)))
}

func isUnsetOrMatchesAny(patterns []pattern.Pattern, name []byte) bool {
	return patterns == nil || pattern.MatchesAny(patterns, string(name))
}

// topicIDLength is the length of a topic's id as text.
const topicIDLength = 22

// MatchesTopic checks a topic by its name and by its id. An id must be written in full, since a wildcard would match
// random ones.
func (s *Selector) MatchesTopic(name string, id codec.UUID) bool {
	return s.Topic == nil || slices.ContainsFunc(s.Topic, func(p pattern.Pattern) bool {
		return p.Match(name) || (len(p) == topicIDLength && string(p) == id.String())
	})
}

// MatchesPartition checks the index of a partition.
func (s *Selector) MatchesPartition(index int32) bool {
	return s.Partitions == nil || slices.Contains(s.Partitions, index)
}

// MatchesType checks a type of acknowledgement.
func (s *Selector) MatchesType(t int8) bool { return s.Type == nil || slices.Contains(s.Type, Type(t)) }

// MatchesOffsets reports whether any offset from first to last matches.
func (s *Selector) MatchesOffsets(first, last int64) bool {
	return s.Offsets == nil || (first <= s.Offsets.last && last >= s.Offsets.first)
}

// MatchesCount checks a delivery count.
func (s *Selector) MatchesCount(count int16) bool {
	return s.DeliveryCount == nil || (s.DeliveryCount.low <= count && count <= s.DeliveryCount.high)
}

// OffsetBounds returns the lowest and the highest offset that match.
func (s *Selector) OffsetBounds() (first, last int64) {
	if s.Offsets == nil {
		return 0, math.MaxInt64
	}
	return s.Offsets.first, s.Offsets.last
}

// CountBounds returns the lowest and the highest delivery count that match.
func (s *Selector) CountBounds() (low, high int16) {
	if s.DeliveryCount == nil {
		return 1, math.MaxInt16
	}
	return s.DeliveryCount.low, s.DeliveryCount.high
}

// DescribeConditions describes each condition that is set.
func (s *Selector) DescribeConditions() (conditions []string) {
	add := func(key, values string) {
		if values != "" {
			conditions = append(conditions, key+" "+values)
		}
	}

	add("group", JoinValues(s.Group, " or "))
	add("topic", JoinValues(s.Topic, " or "))
	add("partition", JoinValues(s.Partitions, " or "))

	if s.Offsets != nil {
		add("offsets", formatRange(s.Offsets.first, s.Offsets.last, math.MaxInt64))
	}

	var types []string
	for _, t := range s.Type {
		types = append(types, TypeNames[t])
	}

	add("type", JoinValues(types, " or "))
	add("client", JoinValues(s.ClientID, " or "))
	add("member", JoinValues(s.Member, " or "))
	add("principal", JoinValues(s.Principal, " or "))
	add("from", JoinValues(s.Source, " or "))

	if s.DeliveryCount != nil {
		add("delivery", formatRange(int64(s.DeliveryCount.low), int64(s.DeliveryCount.high), math.MaxInt16))
	}
	return conditions
}

// JoinValues joins the texts of values.
func JoinValues[T any](values []T, separator string) string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = fmt.Sprint(v)
	}
	return strings.Join(texts, separator)
}
