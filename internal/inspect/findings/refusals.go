package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// isRoutine reports whether clients recover from an error by themselves, as after a restart of a broker.
func isRoutine(code int16) bool {
	switch err := kerr.TypedErrorForCode(code); err {
	case nil, kerr.UnknownMemberID, kerr.FencedMemberEpoch, kerr.UnknownServerError, kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch, kerr.FencedStateEpoch:
		return true
	default:
		return err.Retriable
	}
}

// lastServed returns when a member of a group was last seen with records.
func lastServed(v *ledger.View, group string) (at micros.Time) {
	for _, m := range v.ByGroup[group] {
		at = max(at, m.LastSeen)
	}
	return at
}

// refusedAlike makes the check inconclusive if a group's work has ended, and clients that look like its members were refused.
func refusedAlike(v *ledger.View, t *ledger.Topic) (all result) {
	served := lastServed(v, t.Group.Name)
	for _, r := range v.Refused[t.Group.Name] {
		looksLikeMember := r.HasMemberClientID && !r.ConcernsGroup
		workHasStopped := served < r.From || r.To.Sub(served) >= micros.Minute
		if looksLikeMember && !isRoutine(r.Code) && workHasStopped {
			all.doubts = append(all.doubts, refusalText(r)+" They had the client id of a member, and nothing has been delivered since.")
		}
	}
	return all
}

// refusedRequests returns a finding for each error that does not pass by itself, or has lasted.
func refusedRequests(v *ledger.View) (all []Finding) {
	for group, ofGroup := range v.Refused {
		served := lastServed(v, group)
		for _, r := range ofGroup {
			f := Finding{Kind: Failing, Group: group, Basis: Seen, span: r.Span, Text: refusalText(r), Error: r.ErrorName}
			f.span.Ongoing = v.End.Sub(r.To) < micros.Minute || served < r.To.Add(micros.Minute) && v.End.Sub(served) >= micros.Minute // some clients give up at once
			if isRoutine(r.Code) {
				f.Kind = Broker
				f.span = ledger.Span{From: r.Streak.From, To: r.Streak.To, Ongoing: v.End.Sub(r.Streak.To) < ledger.MinTroubleDuration}
			}
			if r.ConcernsGroup && f.span.To > v.From {
				f.Evidence = []string{senders(v, r)}
				all = append(all, f.withCause(CauseRefused, 0))
			}
		}
	}
	return all
}

func refusalText(r *ledger.Refusals) string {
	what := english.GroupedCount(r.Count, "acknowledgement")
	if r.API != "" {
		what = english.GroupedCount(r.Count, name(r.API)+" request")
	}
	if r.Topic != "" {
		what += " for " + name(r.Topic)
	}
	return fmt.Sprintf("The brokers refused %s with %s.", what, errorText(r.ErrorName, r.Message))
}

func errorText(errorName, message string) string {
	if message == "" {
		return name(errorName)
	}
	return fmt.Sprintf("%s (%.300q)", name(errorName), message)
}

func senders(v *ledger.View, r *ledger.Refusals) string {
	var clients []string
	for c := range r.Clients {
		clients = append(clients, titleOf(v, c))
	}
	slices.Sort(clients)
	text := "Among the senders: " + list(clients)
	if r.Principal != "" {
		text += ", as " + name(r.Principal)
	}
	return text + "."
}

// claimedRefusals returns notes about the refusals that a client without rights can cause. Groups with members come first.
func claimedRefusals(v *ledger.View) (notes []string) {
	const most = 10
	groups := slices.Sorted(maps.Keys(v.Refused))
	slices.SortStableFunc(groups, func(a, b string) int {
		return cmp.Or(len(v.ByGroup[b])-len(v.ByGroup[a]), cmp.Compare(v.Refused[b][0].Count, v.Refused[a][0].Count))
	})
	for _, group := range groups {
		for _, r := range v.Refused[group] {
			if r.ConcernsGroup || isRoutine(r.Code) && r.Streak.To == 0 {
				continue
			}
			if len(notes) == most {
				return append(notes, "Other clients were refused, too: --group NAME shows the refused clients of a group.")
			}
			notes = append(notes, fmt.Sprintf("For group %s, from %s to %s: %s %s Nothing confirms that they belong to the group.",
				name(group), clock(r.From), clock(r.To), refusalText(r), senders(v, r)))
		}
	}
	return notes
}

// refusalEvidence returns a sentence about the latest acknowledgement that was refused in time, if there was one since then.
func refusalEvidence(t *ledger.Topic, since micros.Time) []string {
	r := &t.Refusal
	if r.At == 0 || r.At < since {
		return nil
	}
	return []string{fmt.Sprintf("At %s, the broker refused an acknowledgement of the type %s that came in time: %s.", clock(r.At), name(r.AckType), errorText(r.ErrorName, r.Message))}
}
