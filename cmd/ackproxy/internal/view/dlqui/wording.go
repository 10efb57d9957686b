package dlqui

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file says what a dead letter means, for somebody who knows no Kafka.

var reasonTexts = map[letter.Reason]string{
	letter.ClientReject:       "Rejected by the worker",
	letter.ReleaseAtLimit:     "Failed in every attempt",
	letter.LockExpiredAtLimit: "No answer from the worker in the last attempt",
	letter.ByPolicy:           "Rejected by a rule",
}

func describeReason(reason string) string {
	if text, isKnown := reasonTexts[letter.Reason(reason)]; isKnown {
		return text
	}
	return cutLine(reason)
}

// describeMessage puts Kafka's own messages into the words of the reasons. A broker's dead letter has only the message.
func describeMessage(message string) string {
	switch message {
	case letter.MessageRejected:
		return reasonTexts[letter.ClientReject]
	case letter.MessageAtLimit:
		return reasonTexts[letter.ReleaseAtLimit]
	}
	if cause, isAtLimit := strings.CutPrefix(message, letter.MessageAtLimit+" "); isAtLimit {
		return reasonTexts[letter.ReleaseAtLimit] + ". " + cause
	}
	return message
}

var unconfirmedTexts = map[string]string{
	"limit_unknown": "An attempt has failed, but ackproxy cannot tell whether it was the last one. So the job may have run " +
		"again and finished. An administrator can tell ackproxy how many attempts the group allows (audit.delivery_limits).",
	"below_limit": "The job had attempts left, so it may have run again and finished.",
	"no_history":  "An earlier version of ackproxy may have replayed the job without recording that.",
}

func describeState(l *redrive.LetterDetail) string {
	switch {
	case l.IsOpen() && l.AcceptedLate:
		return "The worker has finished the job, but Kafka had stopped waiting for its answer. Most likely, it needs no replay."
	case l.IsOpen() && l.AwaitsGroup:
		return "The job's next try is overdue, because its group is stopped, paused or behind. It goes on by itself afterwards."
	case l.IsOpen():
		return "The job has failed, and is not tried again by itself. Somebody must replay or discard it."
	case l.IsUnconfirmed():
		return unconfirmedTexts[l.UnconfirmedCause]
	case l.IsScheduled():
		return "The job will be tried again by itself."
	case l.Listed.FailedAgain:
		return "The job has run again, and has failed again. Its history links to the new dead letter."
	case l.ReplayedBy == redrive.SchedulerUser:
		return "The job was tried again by itself."
	case l.ReturnedTo != "":
		return "The job was sent to run again."
	case l.Discarded:
		return "Somebody has decided that the job need not run."
	}
	return "The worker has finished the job after all."
}

// warnOfReplay returns the risks of replaying one dead letter that a replay of several would skip.
func warnOfReplay(l *redrive.LetterDetail) (warnings []string) {
	if l.AcceptedLate {
		warnings = append(warnings, "The worker has already finished this job. A replay runs it a second time.")
	}
	if l.IsUnconfirmed() {
		warnings = append(warnings, "This job may already have finished. If it has, a replay runs it a second time.")
	}
	if l.IsScheduled() || l.AwaitsGroup {
		warnings = append(warnings, "This job will be tried again by itself. A replay sends it now, in place of that try.")
	}
	if l.Hops > redrive.DefaultMaxHops {
		warnings = append(warnings, fmt.Sprintf("This job has already failed after %d replays.", l.Hops-1))
	}
	return warnings
}

func describeKafkaError(err error) string {
	denials := []error{
		kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed,
		kerr.ClusterAuthorizationFailed, redrive.ErrHistoryRequired,
	}
	_, isEditError := errors.AsType[*redrive.EditError](err)
	switch {
	case isEditError:
		return fmt.Sprintf("The corrected value cannot be used: %v.", err)
	case slices.ContainsFunc(denials, func(denial error) bool { return errors.Is(err, denial) }):
		return "The Kafka user of this page lacks a permission. Ask your administrator."
	case kafkaclient.IsLoginError(err):
		return "This page cannot log in to Kafka. Ask your administrator."
	case redrive.IsTopicMissing(err):
		return "A topic that is needed does not exist. Ask your administrator."
	}
	return "Kafka cannot be reached, or answers with an error."
}
