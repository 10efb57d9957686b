package dlqui

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var errLetterGone = refuse(http.StatusNotFound, "There is no dead letter at this address. It may have expired, or a "+
	"purge has deleted or moved it. Search for its key.")

// parseID is the reverse of letter.Place.String.
func parseID(id string) (letter.Place, error) {
	parts := strings.Split(id, "/")
	if len(parts) != 3 {
		return letter.Place{}, errLetterGone
	}
	partition, partitionErr := strconv.ParseInt(parts[1], 10, 32)
	offset, offsetErr := strconv.ParseInt(parts[2], 10, 64)
	if partitionErr != nil || offsetErr != nil {
		return letter.Place{}, errLetterGone
	}
	return letter.Place{Topic: parts[0], Partition: int32(partition), Offset: offset}, nil
}

func (s *Server) readDetail(ctx context.Context, view *redrive.LetterView, id string) (redrive.LetterDetail, error) {
	place, err := parseID(id)
	if err != nil {
		return redrive.LetterDetail{}, err
	}
	if s.follower.hasProblem() {
		return redrive.LetterDetail{}, refuse(http.StatusServiceUnavailable, "This dead letter can be read once Kafka answers again.")
	}

	detail, err := s.index.Describe(ctx, view, place)
	if errors.Is(err, redrive.ErrLetterGone) {
		err = errLetterGone
	}
	return detail, err
}

func (s *Server) showLetter(ctx context.Context, _ string, request letterRequest) (*letterResult, error) {
	view := s.index.View()
	if view == nil {
		return nil, nil
	}
	detail, err := s.readDetail(ctx, view, request.ID)
	if err != nil {
		return nil, err
	}

	result := &letterResult{
		letterRow: newLetterRow(&detail.Listed),
		StateText: describeState(&detail),
		Message:   cutText(describeMessage(detail.Message), maxMessageBytes),
		NoRetry:   cutLine(detail.NoRetry),
		Member:    cutLine(detail.Member),
		ClientID:  cutLine(detail.ClientID),
		Principal: cutLine(detail.Principal),
		Attempts:  int(detail.DeliveryCount),
		Hops:      detail.Hops,
		Events:    listEvents(&detail.Letter),
		JobRounds: []letterRow{},
		Copies:    []copyState{},
	}
	result.State = detail.State // it may be later than the view
	result.AcceptedLate = detail.AcceptedLate
	if detail.IsScheduled() {
		result.Due = jsonTime(detail.Due)
	}
	if detail.Topic != "" && detail.SourcePartition >= 0 && detail.SourceOffset >= 0 {
		result.Source = cutLine(letter.Place{Topic: detail.Topic, Partition: detail.SourcePartition, Offset: detail.SourceOffset}.String())
	}

	s.addPayload(ctx, result, &detail)
	for i := range detail.JobRounds {
		result.JobRounds = append(result.JobRounds, newLetterRow(&detail.JobRounds[i]))
	}
	for _, outcome := range detail.Outcomes {
		result.Copies = append(result.Copies, s.describeCopy(ctx, view, detail.Group, outcome))
	}
	return result, nil
}

func (s *Server) addPayload(ctx context.Context, result *letterResult, detail *redrive.LetterDetail) {
	const maxKeyBytes, maxHeaderBytes, maxHeaders = 16 << 10, 4 << 10, 200
	payload := &detail.Payload
	result.Key = showData(payload.Key, s.Decoder.Decode(ctx, payload.Key), maxKeyBytes)
	result.Value = showData(payload.Value, s.Decoder.Decode(ctx, payload.Value), serde.MaxShownBytes)
	result.NotEditable = explainNotEditable(detail, result.Value)

	for _, outcome := range detail.Outcomes {
		if !detail.Edited || result.Corrected != nil {
			break
		}
		if value := s.index.ReadEditedValue(ctx, outcome.Copy); value != nil {
			result.Corrected = new(showData(value, s.Decoder.Decode(ctx, value), serde.MaxShownBytes))
		}
	}

	result.Headers = []shownHeader{}
	for _, h := range payload.Headers[:min(len(payload.Headers), maxHeaders)] {
		value := showData(h.Value, (*serde.Decoder)(nil).Decode(ctx, h.Value), maxHeaderBytes)
		result.Headers = append(result.Headers, shownHeader{Name: cutLine(h.Key), Value: value})
	}
	if more := len(payload.Headers) - maxHeaders; more > 0 {
		value := shownData{Format: string(serde.FormatText), Text: strconv.Itoa(more) + " more headers", IsCut: true}
		result.Headers = append(result.Headers, shownHeader{Name: "…", Value: value})
	}
}

func explainNotEditable(detail *redrive.LetterDetail, value shownData) string {
	switch {
	case !detail.Listed.HasPayload:
		return "The dead letter has no copy of the job's value."
	case value.Format == string(serde.FormatNull):
		return "The job has no value."
	case value.Error != "":
		return "The value cannot be decoded."
	case value.IsCut:
		return "The value is too large to be shown whole."
	case value.Format == string(serde.FormatText) && strings.Contains(value.Text, "\r"):
		return "A browser would change the line ends of this text."
	}
	return ""
}

func listEvents(l *redrive.Letter) []letterEvent {
	events := []letterEvent{}
	if l.ReturnedTo != "" {
		event := letterEvent{Kind: "replayed", User: l.ReplayedBy, Time: l.ReplayedAt, Target: l.ReturnedTo, Edited: l.Edited}
		if l.ReplayedBy == redrive.SchedulerUser {
			event.Kind = "retried"
			event.User = ""
		}
		events = append(events, event)
	}
	if l.Discarded {
		events = append(events, letterEvent{Kind: "discarded", User: l.DiscardedBy, Time: l.DiscardedAt, Note: l.DiscardNote})
	}

	slices.SortStableFunc(events, func(a, b letterEvent) int { return a.Time.Compare(b.Time) })
	return events
}

// passes remembers when a group was first seen to be past a copy. Only a later view shows whether the copy has failed.
type passes struct {
	seenAt *lru.Cache[groupCopy, time.Time]
}

type groupCopy struct {
	group string
	redrive.Copy
}

func newPasses() *passes {
	cache, _ := lru.New[groupCopy, time.Time](1000) // the size is positive
	return &passes{seenAt: cache}
}

func (s *Server) describeCopy(ctx context.Context, view *redrive.LetterView, group string, outcome redrive.CopyOutcome) copyState {
	state := copyState{Place: letter.Place(outcome.Copy).String()}
	if outcome.FailedAgain != nil {
		state.State = "failed_again"
		state.Text = "The job has failed again, and has a new dead letter."
		state.FailedAgain = outcome.FailedAgain.Place.String()
		return state
	}

	key := groupCopy{group: group, Copy: outcome.Copy}
	passedAt, hasPassed := s.passes.seenAt.Get(key)
	isKnown := hasPassed
	if !hasPassed {
		hasPassed, isKnown = s.index.HasPassed(ctx, group, outcome.Copy)
		passedAt = time.Now()
	}
	if hasPassed {
		s.passes.seenAt.ContainsOrAdd(key, passedAt)
	}

	_, unlisted := s.follower.findings()
	switch {
	case !isKnown, hasPassed && len(unlisted) > 0:
		state.State = "unknown"
		state.Text = "This page sees no new dead letter of the job, but cannot tell whether it has finished."
	case !hasPassed:
		state.State = "waiting"
		state.Text = "The job has not failed again so far. Its group is still working on it, or on earlier jobs."
	case view.ReadAt.Before(passedAt):
		s.follower.refreshSoon()
		state.State = "checking"
		state.Text = "Checking whether the job has failed again."
	default:
		state.State = "done"
		state.Text = "The group is done with the job. Its worker has reported no failure, so the job has most likely succeeded."
	}
	return state
}
