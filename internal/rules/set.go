package rules

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// Set is the rules that are active together. It never changes once it is active.
type Set struct {
	File   string // empty if the rules are in the configuration
	SHA256 string // checksum of the file, or of the configuration
	Rules  []Rule

	// These have only the rules for this proxy.
	ackRules    []preparedRule
	types       typeSet // the types that any of ackRules matches
	recordRules []*Rule // the rules with a key or a header
	hasDelays   bool
	fetchRules  []fetchRule
	ended       []fetchRule // removed pauses and limits; limit.Until is their end

	lastRecordedEnd time.Time // in the record of ended rules
}

// preparedRule is a rule with what each request needs of it.
type preparedRule struct {
	*Rule
	selector
	types  typeSet
	reason string // for the audit log
}

// typeSet has a bit for each type of acknowledgement. Invalid types have none that a rule asks for.
type typeSet uint8

func (s *typeSet) add(t uint8) { *s |= 1 << t }

func newSet(file string, text []byte, rules []Rule) *Set {
	return &Set{File: file, SHA256: Checksum(text), Rules: rules}
}

// Checksum returns what a proxy states for a text of rules.
func Checksum(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

// prepareSet completes a set before it takes effect.
func (p *Policy) prepareSet(s *Set) {
	for i := range s.Rules {
		rule := &s.Rules[i]
		if !pattern.MatchesAny(rule.Match.Proxy, p.options.Instance) {
			continue
		}
		if rule.LimitsFetches() {
			s.fetchRules = append(s.fetchRules, p.newFetchRules(rule)...)
			continue
		}

		r := preparedRule{Rule: rule, selector: p.newSelector(&rule.Match), reason: "rule " + rule.Name}
		for _, t := range r.Type {
			r.types.add(uint8(t))
		}

		s.ackRules = append(s.ackRules, r)
		s.types |= r.types
		if rule.Match.ReadsRecords() {
			s.recordRules = append(s.recordRules, rule)
		}
		s.hasDelays = s.hasDelays || r.Do.Delay > 0
	}
}

// partitionDeliveries is the known deliveries of one partition of a request.
type partitionDeliveries struct {
	topicID   codec.UUID
	topic     string // empty if the name is not known
	partition int32
	acquired  []policy.Acquisition
	types     typeSet // with which they may be acknowledged
}

// mayMatch reports whether any rule may match one of the records.
func (s *Set) mayMatch(request *policy.Request, d *partitionDeliveries) bool {
	// a transaction has no Release, and gets no dead letters
	if s.types&d.types == 0 || request.Carrier == policy.TxnShareAcknowledge {
		return false
	}
	for i := range s.ackRules {
		if s.ackRules[i].mayMatch(request, d) {
			return true
		}
	}
	return false
}

// mayMatch checks all but keys, headers, and a topic whose name is not known.
func (r *preparedRule) mayMatch(request *policy.Request, d *partitionDeliveries) bool {
	if r.types&d.types == 0 || !r.MatchesPartition(d.partition) {
		return false
	}
	if d.topic != "" && !r.matchesTopicOrSource(request.GroupID, d.topic, d.topicID) {
		return false
	}

	matchesAPI := r.Match.API == nil || slices.Contains(r.Match.API, request.Carrier)
	if !r.MatchesMember(request) || !matchesAPI || r.Expired() {
		return false
	}

	for i := range d.acquired {
		if a := &d.acquired[i]; r.MatchesCount(a.DeliveryCount) && r.MatchesOffsets(a.First, a.Last) {
			return true
		}
	}
	return false
}
