package dlqui

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file decides which of the chosen dead letters an action takes, and gives them to the engine.

const (
	kindReplay  = "replay"
	kindDiscard = "discard"

	maxChosenLetters = 10_000
)

func (s *Server) planWork(ctx context.Context, request prepareRequest) (work, *valueEdit, error) {
	isOneLetter := len(request.IDs) == 1
	switch {
	case request.Kind != kindReplay && request.Kind != kindDiscard:
		return nil, nil, refuse(http.StatusBadRequest, "There is no such action.")
	case request.Value != nil && !s.Access.AllowsEdit:
		return nil, nil, refuse(http.StatusForbidden, "Editing is not switched on for this page.")
	case request.Value != nil && (!isOneLetter || request.Kind != kindReplay):
		return nil, nil, refuse(http.StatusBadRequest, "A corrected value is for the replay of exactly one dead letter.")
	}

	chosen, err := s.selectLetters(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	if request.Kind == kindDiscard {
		return &discardWork{server: s, chosen: chosen, letters: chosen.NotClosed()}, nil, nil
	}

	replay := &replayWork{server: s, chosen: chosen, letters: chosen.PlainlyOpen(), options: s.Replay}
	replay.options.Client = s.Index.Client
	replay.options.ConfiguredLimit = s.Index.ConfiguredLimit
	replay.options.MaxHops = redrive.DefaultMaxHops
	if !isOneLetter {
		return replay, nil, nil
	}

	// A person who has looked at one job may take a risk, after a warning.
	detail, err := s.readDetail(ctx, s.index.View(), request.IDs[0])
	if err != nil {
		return nil, nil, err
	}
	replay.letters = chosen.NotClosed()
	replay.warnings = warnOfReplay(&detail)
	replay.options.MaxHops = 0
	replay.options.Include = detail.CausesToInclude()
	if request.Value == nil {
		return replay, nil, nil
	}

	var edit *valueEdit
	replay.options.EditValue, edit, err = s.planEdit(ctx, &detail, *request.Value)
	return replay, edit, err
}

func (s *Server) selectLetters(ctx context.Context, request prepareRequest) (redrive.Selection, error) {
	if request.Query != nil && request.Query.Seen != nil && len(request.IDs) == 0 {
		view, q, err := s.resolveQuery(ctx, *request.Query)
		if err != nil {
			return redrive.Selection{}, err
		}
		if q.Hits != nil && !q.Hits.IsComplete {
			return redrive.Selection{}, refuse(http.StatusConflict, "Wait until the search has ended.")
		}
		return view.Select(q), nil
	}
	if request.Query != nil || len(request.IDs) == 0 || len(request.IDs) > maxChosenLetters {
		return redrive.Selection{}, refuse(http.StatusBadRequest, fmt.Sprintf("Choose 1 to %d dead letters.", maxChosenLetters))
	}

	var places []letter.Place
	for _, id := range request.IDs {
		place, err := parseID(id)
		if err != nil {
			return redrive.Selection{}, err
		}
		places = append(places, place)
	}
	selection, err := s.index.View().SelectPlaces(places)
	if err != nil {
		return selection, refuse(http.StatusConflict, "A chosen dead letter has expired, or a purge has moved it. Choose again.")
	}
	return selection, nil
}

// planEdit encodes the value once, so that the replay sends what the user has confirmed.
func (s *Server) planEdit(
	ctx context.Context,
	detail *redrive.LetterDetail,
	text string,
) (editValue func([]byte) ([]byte, error), edit *valueEdit, err error) {
	original := bytes.Clone(detail.Payload.Value)
	before := showData(original, s.Decoder.Decode(ctx, original), serde.MaxShownBytes)
	if cause := explainNotEditable(detail, before); cause != "" {
		return nil, nil, refuse(http.StatusUnprocessableEntity, cause)
	}

	edited, err := s.Decoder.Edit(ctx, original, []byte(text))
	if err != nil {
		return nil, nil, refuse(http.StatusUnprocessableEntity, fmt.Sprintf("The corrected value cannot be used: %v.", err))
	}
	if bytes.Equal(edited, original) {
		return nil, nil, refuse(http.StatusUnprocessableEntity, "You have not changed the value. To run the job as it is, replay it.")
	}

	after := showData(edited, s.Decoder.Decode(ctx, edited), serde.MaxShownBytes)
	editValue = func(value []byte) ([]byte, error) {
		if !bytes.Equal(value, original) {
			return nil, errors.New("the record has another value than the one that was corrected")
		}
		return edited, nil
	}
	return editValue, &valueEdit{Before: before.Text, After: after.Text}, nil
}

// replayWork replays dead letters.
type replayWork struct {
	server   *Server
	chosen   redrive.Selection
	letters  redrive.Selection // the part of the chosen ones that it takes
	options  redrive.Options
	warnings []string
}

func (w *replayWork) do(ctx context.Context, current step) (action, error) {
	o := w.options
	o.DryRun = current.isCheck
	o.User = current.user
	if current.isCheck {
		o.Scanning = current.setProgress
	} else {
		o.Progress = func(done, _ int64) { current.update(func(a *action) { a.Progress.Done = done }) }
	}

	outcome, err := w.letters.Replay(ctx, o, w.server.RereadTopics)
	if _, isNotOne := errors.AsType[*redrive.NotOneRecordError](err); isNotOne { // somebody has closed it
		err = nil
	}

	result := describeReplay(&outcome, current.isCheck, err == nil)
	if o.EditValue != nil && outcome.Replayed == 0 && !current.isCheck {
		result.Warnings = append(result.Warnings, "Your corrected value was not sent.")
	}
	if current.isCheck && outcome.Replayed > 0 {
		result.Warnings = slices.Concat(w.warnings, result.Warnings)
	}
	if current.isCheck && outcome.Replayed > 0 && o.EditValue == nil {
		result.Details = append(result.Details, "A replay changes nothing in a job. Unless the cause is fixed, it fails again.")
	}
	if !current.isCheck && outcome.Replayed > 0 {
		result.Details = append(result.Details, "Sent does not mean finished: the dead letter of each job says what becomes of it.")
		result.countFailures = w.letters.FailureCounter()
	}
	result.Skips = append(result.Skips, describeLeftOut(w.chosen.LeftOut(w.letters))...)
	return result, err
}

// discardWork discards dead letters.
type discardWork struct {
	server  *Server
	chosen  redrive.Selection
	letters redrive.Selection
}

func (w *discardWork) do(ctx context.Context, current step) (action, error) {
	warnings := map[string]bool{}
	o := redrive.DiscardOptions{
		Client:          w.server.Index.Client,
		ConfiguredLimit: w.server.Index.ConfiguredLimit,
		DryRun:          current.isCheck,
		User:            current.user,
		Note:            current.note,
		Warn:            func(text string) { warnings[text] = true },
	}
	if current.isCheck {
		o.Progress = current.setProgress
	} else {
		o.Discarded = func(redrive.Replay) { current.update(func(a *action) { a.Progress.Done++ }) }
	}

	sum, err := w.letters.Discard(ctx, o)
	result := describeDiscard(sum, w.letters.Records(), current.isCheck, err == nil)
	result.Skips = append(result.Skips, describeLeftOut(w.chosen.LeftOut(w.letters))...)
	result.Technical = slices.Sorted(maps.Keys(warnings))
	return result, err
}
