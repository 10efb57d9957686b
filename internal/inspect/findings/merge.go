package findings

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file joins the findings that differ only in their topic, for people. JSON keeps them apart.

// sameApartFromTopic is equal for findings that can share a sentence.
type sameApartFromTopic struct {
	kind                                   Kind
	basis                                  Basis
	ongoing                                bool
	group, proxy, host, clientID, memberID string
	around                                 textAroundTopic
	details, advice, rule                  string
}

// textAroundTopic is the first sentence of a finding, without the name of its topic.
type textAroundTopic struct{ before, after string }

func (f *Finding) withoutTopic() sameApartFromTopic {
	key := sameApartFromTopic{
		kind:     f.Kind,
		basis:    f.Basis,
		ongoing:  f.Ongoing,
		group:    f.Group,
		proxy:    f.Proxy,
		host:     f.Host,
		clientID: f.ClientID,
		memberID: f.MemberID,
		around:   cmp.Or(f.around, textAroundTopic{before: f.Lead}), // that sentence may have no topic at all
		details:  joinSentences(f.Details...),
		advice:   f.Advice,
		rule:     f.Rule,
	}

	// An outlier may have been alone on its partition in one of the topics. Merge keeps the hedge for that.
	if f.Kind == Outlier && f.around != (textAroundTopic{}) {
		key.basis = ""
		key.around.after = ""
		if f.Rule != "" {
			key.advice = ""
		}
	}
	return key
}

// GroupByTopic splits indexes into findings into the sets that Merge can join. The sets are in the order of their first
// indexes.
func GroupByTopic(all []Finding, indexes []int) (sets [][]int) {
	candidates := map[sameApartFromTopic][]int{} // indexes into sets
	for _, i := range indexes {
		f := &all[i]
		isApart := func(j int) bool {
			other := &all[j]
			return f.Topic == "" || other.Topic == "" || other.Topic == f.Topic || !other.span.Overlaps(f.span)
		}

		key := f.withoutTopic()
		at := slices.IndexFunc(candidates[key], func(set int) bool { return !slices.ContainsFunc(sets[set], isApart) })
		if at < 0 {
			candidates[key] = append(candidates[key], len(sets))
			sets = append(sets, []int{i})
			continue
		}

		set := candidates[key][at]
		sets[set] = append(sets[set], i)
	}
	return sets
}

// Merge returns one finding for a set from GroupByTopic. It has the first finding's topic and example, and the
// least certain finding's hedges.
func Merge(all []Finding, set []int) Finding {
	merged := all[set[0]]
	if len(set) == 1 {
		return merged
	}

	var topics []string
	merged.Evidence = nil
	merged.Records = 0
	for _, i := range set {
		f := &all[i]
		topics = append(topics, f.Topic)
		merged.Records += f.Records
		if f.Basis == Inferred && merged.Basis != Inferred {
			merged.Basis = Inferred
			merged.around = f.around
			merged.Advice = f.Advice
			merged.Remedy = f.Remedy
		}
		if f.Since.Before(merged.Since) {
			merged.Since = f.Since
		}
		if f.Until.After(merged.Until) {
			merged.Until = f.Until
		}
		if f.EffectOf != merged.EffectOf {
			merged.EffectOf = ""
		}

		if f.around == (textAroundTopic{}) { // its evidence names the topic
			merged.Evidence = append(merged.Evidence, f.Evidence...)
		} else if f.Evidence != nil {
			merged.addEvidence("%s: %s", english.Named("Topic", f.Topic), joinSentences(f.Evidence...))
		}
	}

	if merged.around != (textAroundTopic{}) {
		slices.Sort(topics)
		merged.Lead = merged.around.before + topicNames(topics) + merged.around.after
		merged.Text = joinSentences(merged.Lead, joinSentences(merged.Details...))
	}
	return merged
}
