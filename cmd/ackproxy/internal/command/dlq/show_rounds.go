package dlq

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file lets "dlq show" print a job once, by its latest dead letter, however many rounds it has had.

const (
	// maxListedRounds keeps a job on one screen.
	maxListedRounds = 6
	// maxFollowedJobs bounds the memory. Of further jobs, only open ones are printed, without their earlier rounds.
	maxFollowedJobs = 100_000
)

// shownJobs collects the dead letters that have rounds. The zero value is empty.
type shownJobs struct {
	byKey    map[jobKey]*shownJob
	chosen   []*shownJob    // the jobs that may be printed
	ofStates map[string]int // how many were chosen in each state
}

type jobKey struct{ group, firstRecord string }

type shownJob struct {
	rounds []failedRound    // the latest maxListedRounds, in order
	latest *shownDeadLetter // nil unless the job is chosen
}

// failedRound is one dead letter of a job. The job's first record has the number 0.
type failedRound struct {
	number   int
	failedAt time.Time
	record   string
	reason   string
}

func hasRounds(l *redrive.Letter) bool {
	_, isInScheduledTopic := dlqname.CutScheduled(l.DLQ) // a closed dead letter may have no due time
	return isInScheduledTopic || !l.Due.IsZero() || l.Job != ""
}

func firstRecordOf(l *redrive.Letter) string {
	return cmp.Or(l.Job, fmt.Sprintf("%s/%d/%d", l.Topic, l.SourcePartition, l.SourceOffset))
}

// add takes a dead letter, and reports whether it is the first of its job. It keeps the payload of up to limit jobs in
// each state, since the state of a job is known only at the end.
func (j *shownJobs) add(l *redrive.Letter, limit int, withPayload func() *shownDeadLetter) (isNewJob bool) {
	if j.byKey == nil {
		j.byKey = map[jobKey]*shownJob{}
		j.ofStates = map[string]int{}
	}

	key := jobKey{group: l.Group, firstRecord: firstRecordOf(l)}
	job := j.byKey[key]
	hasRoom := j.ofStates[l.State] < limit
	if isNewJob = job == nil; isNewJob {
		job = &shownJob{}
		if len(j.byKey) < maxFollowedJobs || hasRoom {
			j.byKey[key] = job
		}
	}

	isLatest := job.addRound(l)
	if isLatest && job.latest == nil && hasRoom {
		j.ofStates[l.State]++
		j.chosen = append(j.chosen, job)
		job.latest = withPayload()
	} else if isLatest && job.latest != nil {
		job.latest = withPayload()
	}
	return isNewJob
}

func (j *shownJob) addRound(l *redrive.Letter) (isLatest bool) {
	at, isKnown := slices.BinarySearchFunc(j.rounds, l.Rounds, func(r failedRound, number int) int {
		return cmp.Compare(r.number, number)
	})
	if isKnown { // another dead letter of the same failure, which must not hide an open one
		return at == len(j.rounds)-1 && l.IsOpen()
	}

	isLatest = at == len(j.rounds)
	j.rounds = slices.Insert(j.rounds, at, failedRound{
		number:   l.Rounds,
		failedAt: l.Time,
		record:   formatSourceRecord(l.Topic, l.SourcePartition, l.SourceOffset),
		reason:   term.Visible(l.Reason),
	})
	j.rounds = slices.Delete(j.rounds, 0, max(len(j.rounds)-maxListedRounds, 0))
	return isLatest
}

// inOrder returns the chosen jobs: the open ones, and the others with the scheduled ones first.
func (j *shownJobs) inOrder() (open, others []*shownJob) {
	var closed []*shownJob
	for _, job := range j.chosen {
		switch {
		case job.latest.IsOpen():
			open = append(open, job)
		case job.latest.IsScheduled():
			others = append(others, job)
		default:
			closed = append(closed, job)
		}
	}
	return open, append(others, closed...)
}

// formatRounds returns a line for each of the latest rounds.
func (j *shownJob) formatRounds() (lines []string) {
	if j.latest.Rounds == 0 {
		return nil
	}

	if missing := j.latest.Rounds + 1 - len(j.rounds); missing > 0 {
		lines = append(lines, fmt.Sprintf("(%s not listed)", english.Count(missing, "earlier failure")))
	}
	for _, r := range j.rounds {
		name := fmt.Sprint("round ", r.number)
		if r.number == 0 {
			name = "first"
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%-9s %s  %s  %s",
			name, r.failedAt.UTC().Format(time.RFC3339), r.record, r.reason)))
	}
	return lines
}
