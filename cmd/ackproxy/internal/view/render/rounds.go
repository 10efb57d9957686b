package render

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// maxListedRounds keeps a job on one screen. JSON has all rounds.
const maxListedRounds = 5

// ExplainedJob is the JSON form of a record's scheduled retries.
type ExplainedJob struct {
	Rounds     []ExplainedRound     `json:"rounds"`
	DeadLetter *story.JobDeadLetter `json:"dead_letter,omitempty"`
}

// ExplainedRound is the JSON form of a round. Only the last has a state.
type ExplainedRound struct {
	ExplainedCopy
	SentAt time.Time `json:"sent_at"`
}

func explainJob(job *story.Job) *ExplainedJob {
	if job == nil {
		return nil
	}

	explained := &ExplainedJob{Rounds: []ExplainedRound{}, DeadLetter: job.DeadLetter}
	for _, round := range job.Rounds {
		explained.Rounds = append(explained.Rounds,
			ExplainedRound{ExplainedCopy: explainCopies([]story.Copy{round.Copy})[0], SentAt: round.SentAt.UTC()})
	}
	return explained
}

// describeJob returns the outcome of a job.
func describeJob(job *story.Job) (term.Style, string) {
	if l := job.DeadLetter; l != nil {
		after := ""
		if l.Rounds > 0 {
			after = " after " + english.Count(l.Rounds, "round")
		}

		switch {
		case l.State == "scheduled":
			return term.Yellow, fmt.Sprintf("scheduled: round %d is due at %s", l.Rounds+1, formatLocalTime(l.Due))
		case l.NoRetry != "":
			return term.Red, "an open dead letter" + after + ": " + term.Visible(l.NoRetry)
		case l.State == "accepted":
			return term.Green, "accepted" + after
		}
		return term.Yellow, "its dead letter is " + l.State + after
	}

	last := job.Rounds[len(job.Rounds)-1]
	name := roundName(job, len(job.Rounds)-1)
	if last.Story == nil {
		return term.Yellow, "sent again for " + name + ", of which the log has no delivery"
	}
	return stateLabels[last.Story.State].style, "in " + name + ", " + Headline(last.Story)
}

func roundName(job *story.Job, index int) string {
	if job.BeginsLater {
		return fmt.Sprint("further round ", index+1)
	}
	return fmt.Sprint("round ", index+1)
}

// writeJob writes the outcome of a job, and its latest rounds.
func (w *storyWriter) writeJob(title string) {
	job := w.story.Job
	style, outcome := describeJob(job)
	w.text.WriteString("The job " + title + ": " + w.look.Paint(style, outcome) + "\n")

	first := max(len(job.Rounds)-maxListedRounds, 0)
	if first > 0 {
		fmt.Fprintf(&w.text, "  %s failed; -o json lists all rounds.\n", english.Count(first, "earlier round"))
	}
	for i := first; i < len(job.Rounds); i++ {
		round := &job.Rounds[i]
		result := "failed"
		if round.Story != nil {
			result = Headline(round.Story)
		} else if i == len(job.Rounds)-1 && job.DeadLetter == nil {
			result = "not in the log"
		}
		fmt.Fprintf(&w.text, "  %s  %s as %s/%d/%d: %s\n", w.look.Paint(term.Dim, formatLocalTime(round.SentAt)),
			roundName(job, i), term.Visible(round.Topic), round.Partition, round.Offset, result)
	}
	w.text.WriteByte('\n')
}
