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

// isTransientErrorCode reports whether clients recover from an error by themselves, as after a restart of a broker.
func isTransientErrorCode(code int16) bool {
	switch err := kerr.TypedErrorForCode(code); err {
	case nil, kerr.UnknownMemberID, kerr.FencedMemberEpoch, kerr.UnknownServerError, kerr.ShareSessionNotFound,
		kerr.InvalidShareSessionEpoch, kerr.FencedStateEpoch:
		return true
	default:
		return err.Retriable
	}
}

// lastSeenWithRecords returns when a member of a group was last seen with records.
func lastSeenWithRecords(v *ledger.View, group string) (at micros.Time) {
	for _, m := range v.ByGroup[group] {
		at = max(at, m.LastSeen)
	}
	return at
}

// checkRefusedLookalikeClients makes the check inconclusive if a group's work has ended, and clients that look like its
// members were refused.
func checkRefusedLookalikeClients(v *ledger.View, t *ledger.Topic) (all ruleResult) {
	served := lastSeenWithRecords(v, t.Group.Name)
	for _, r := range v.Refused[t.Group.Name] {
		looksLikeMember := r.HasMemberClientID && !r.ConcernsGroup
		workHasStopped := served < r.From || r.To.Sub(served) >= micros.Minute
		if looksLikeMember && !isTransientErrorCode(r.Code) && workHasStopped {
			all.inconclusiveReasons = append(all.inconclusiveReasons,
				describeRefusals(r)+" The requests had the client id of a group member, and nothing has been "+
					"delivered since.")
		}
	}
	return all
}

// findRefusedRequests returns a finding for each error that does not pass by itself, or has lasted.
func findRefusedRequests(v *ledger.View) (all []Finding) {
	for group, ofGroup := range v.Refused {
		served := lastSeenWithRecords(v, group)
		for _, r := range ofGroup {
			f := Finding{
				Kind:  Failing,
				Group: group,
				Basis: Seen,
				span:  r.Span,
				Text:  describeRefusals(r),
				Error: r.ErrorName,
			}

			// some clients give up at once
			f.span.Ongoing = v.End.Sub(r.To) < micros.Minute ||
				(served < r.To.Add(micros.Minute) && v.End.Sub(served) >= micros.Minute)

			if isTransientErrorCode(r.Code) {
				f.Kind = Broker
				f.span = ledger.Span{
					From:    r.Streak.From,
					To:      r.Streak.To,
					Ongoing: v.End.Sub(r.Streak.To) < ledger.MinTroubleDuration,
				}
			}

			if r.ConcernsGroup && f.span.To > v.From {
				f.Evidence = []string{describeRefusedClients(v, r)}
				all = append(all, f.withCause(CauseRefused, 0))
			}
		}
	}

	return all
}

func describeRefusals(r *ledger.Refusals) string {
	what := english.GroupedCount(r.Count, "acknowledgement request")
	if r.API != "" {
		what = english.GroupedCount(r.Count, bareName(r.API)+" request")
	}
	if r.Topic != "" {
		what += " for " + topicName(r.Topic)
	}
	return fmt.Sprintf("The brokers refused %s with %s.", what, formatBrokerError(r.ErrorName, r.Message))
}

func formatBrokerError(errorName, message string) string {
	if message == "" {
		return bareName(errorName)
	}
	return fmt.Sprintf("%s (%.300q)", bareName(errorName), message)
}

func describeRefusedClients(v *ledger.View, r *ledger.Refusals) string {
	var clients []string
	for c := range r.Clients {
		clients = append(clients, clientDisplayName(v, c))
	}
	slices.Sort(clients)
	text := "The senders include " + english.JoinWithAnd(clients)
	if r.Principal != "" {
		text += ", with " + english.Named("principal", r.Principal)
	}
	return text + "."
}

// unconfirmedRefusalNotes returns notes about the refusals that a client without rights can cause. Groups with members
// come first.
func unconfirmedRefusalNotes(v *ledger.View) (notes []string) {
	const maxItems = 10
	groups := slices.Sorted(maps.Keys(v.Refused))
	slices.SortStableFunc(groups, func(a, b string) int {
		return cmp.Or(len(v.ByGroup[b])-len(v.ByGroup[a]), cmp.Compare(v.Refused[b][0].Count, v.Refused[a][0].Count))
	})

	for _, group := range groups {
		for _, r := range v.Refused[group] {
			if r.ConcernsGroup || (isTransientErrorCode(r.Code) && r.Streak.To == 0) {
				continue
			}
			if len(notes) == maxItems {
				return append(notes,
					"Other clients were refused, too: --group NAME shows the refused clients of a group.")
			}
			notes = append(notes,
				fmt.Sprintf("For %s, from %s to %s: %s %s Nothing confirms that these clients belong to the group.",
					groupName(group), formatTimeOfDay(r.From), formatTimeOfDay(r.To), describeRefusals(r),
					describeRefusedClients(v, r)))
		}
	}

	return notes
}

// describeLatestRefusedAck returns a sentence about the latest acknowledgement that was refused in time, if there was
// one since then.
func describeLatestRefusedAck(t *ledger.Topic, since micros.Time) []string {
	r := &t.Refusal
	if r.At == 0 || r.At < since {
		return nil
	}
	return []string{fmt.Sprintf("At %s, the broker refused an acknowledgement (%s), although the lock had not "+
		"expired: %s.",
		formatTimeOfDay(r.At), ackTypeName(r.AckType), formatBrokerError(r.ErrorName, r.Message))}
}
