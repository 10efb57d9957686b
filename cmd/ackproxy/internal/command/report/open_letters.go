package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// countLimits bound the count of open dead letters. Tests on a busy machine raise the timeout.
var countLimits = openletters.Limits{MaxLetters: 250_000, IdleTimeout: 5 * time.Second}

// openDeadLetters is a fact beside the checks. It does not depend on the period.
type openDeadLetters struct {
	openletters.Result
	Command string `json:"command,omitempty"` // for a shell; it lists them
	// UnconfirmedCommand lists the unconfirmed dead letters.
	UnconfirmedCommand string `json:"unconfirmed_command,omitempty"`
	// ScheduledCommand lists the dead letters that wait for a round.
	ScheduledCommand string `json:"scheduled_command,omitempty"`
}

// countOpenDeadLetters returns nil if there is nothing to say.
func (o *options) countOpenDeadLetters(cmd *cobra.Command, d *document, log *analysis) *openDeadLetters {
	if !cli.NamesCluster(cmd) {
		return o.explainUncountedDeadLetters()
	}
	brokers := log.external.Brokers
	if brokers != nil && brokers.Err != nil && !brokers.HasDescribedGroups() { // the report begins with that
		return nil
	}

	var counter *openletters.Counter
	clusters, err := o.from.DeadLetterClusters(cmd, *o.source)
	if err == nil {
		selectsGroup := func(group string) bool { return o.group == "" || group == o.group }
		counter, err = openletters.New(clusters, selectsGroup, countLimits)
	}
	if err != nil {
		return newUnknownCount(err.Error())
	}
	defer counter.Close()

	var shown []openletters.GroupTopic
	for _, t := range d.Topics {
		shown = append(shown, openletters.GroupTopic{Group: t.Group, Topic: cmp.Or(t.SourceTopic, t.Topic)})
	}

	open := &openDeadLetters{Result: counter.Count(cli.ContextOf(cmd), shown)}
	if len(open.Topics) == 0 && open.Problem == "" {
		if cmd.Flags().Changed("dlq-topic") {
			return newUnknownCount("no topic matches --dlq-topic")
		}
		return nil
	}

	open.Counts = slices.DeleteFunc(open.Counts, func(c redrive.OpenCount) bool { return !o.showsCount(d, &c) })
	if total, _ := open.Sum(); total > 0 {
		open.Command = o.commandForDeadLetters(cmd, &open.Result, "open")
	}
	if total, _ := open.SumUnconfirmed(); total > 0 {
		open.UnconfirmedCommand = o.commandForDeadLetters(cmd, &open.Result, "unconfirmed")
	}
	if total, _ := open.SumScheduled(); total > 0 {
		open.ScheduledCommand = o.commandForDeadLetters(cmd, &open.Result, "scheduled")
	}
	return open
}

func newUnknownCount(problem string) *openDeadLetters {
	return &openDeadLetters{Result: openletters.Result{Counts: []redrive.OpenCount{}, Problem: problem}}
}

// explainUncountedDeadLetters is for a report about a running proxy that writes dead letters.
func (o *options) explainUncountedDeadLetters() *openDeadLetters {
	if o.in.Running == nil || !o.in.Running.Sinks.DeadLetters {
		return nil
	}
	return newUnknownCount("add -c with the proxy's configuration, or --bootstrap-server")
}

// showsCount applies --topic, which may be a topic's id. The groups of the report select nothing: the events of the
// period lack a group that was renamed or deleted, or has been idle since a restart.
func (o *options) showsCount(d *document, c *redrive.OpenCount) bool {
	isShownTopic := slices.ContainsFunc(d.Topics, func(t findings.Topic) bool {
		return cmp.Or(t.SourceTopic, t.Topic) == c.Topic
	})
	return o.topic == "" || o.topic == c.Topic || isShownTopic
}

func (o *options) commandForDeadLetters(cmd *cobra.Command, open *openletters.Result, state string) string {
	args := slices.Concat([]string{"dlq", "inspect"}, cli.ConnectionFlags(cmd, "config", "from", "upstream", "source"))
	if cmd.Flags().Changed("dlq-topic") {
		for _, topic := range open.Topics {
			args = append(args, suggest.Flag("--topic", topic)...)
		}
	}

	args = append(args, "--filter", "state="+state)
	if o.group != "" {
		args = append(args, "--filter", suggest.Filter("group", o.group))
	}
	if o.topic != "" {
		args = append(args, "--filter", suggest.Filter("topic", open.Counts[0].Topic))
	}
	return suggest.Command(args...)
}

func (p *printer) printOpenDeadLetters(open *openDeadLetters) {
	if open == nil {
		return
	}

	p.printUndecidedDeadLetters(open)
	p.printScheduledDeadLetters(open)
}

// printScheduledDeadLetters has no colour, because these dead letters need nobody.
func (p *printer) printScheduledDeadLetters(open *openDeadLetters) {
	scheduled, nextDue := open.SumScheduled()
	if scheduled == 0 {
		return
	}

	due := "now"
	if wait := time.Until(nextDue); wait > 0 {
		due = "in " + formatAge(wait)
	}
	subject := open.describeCount(func(c redrive.OpenCount) int64 { return c.Scheduled })
	p.printWrapped(term.Plain, "", "", fmt.Sprintf("%s scheduled for a retry. The next is due %s.", subject, due))
}

func (p *printer) printUndecidedDeadLetters(open *openDeadLetters) {
	total, oldest := open.Sum()
	unconfirmed, oldestUnconfirmed := open.SumUnconfirmed()
	switch {
	case total+unconfirmed == 0 && open.Problem != "":
		p.printWrapped(term.Plain, "", "", "Open dead letters were not counted: "+term.Visible(open.Problem)+".")
		return
	case total+unconfirmed == 0:
		p.printWrapped(term.Plain, "", "", "No dead letter is open in the DLQ topics.")
		return
	}

	var sentences []string
	if total > 0 {
		subject := open.describeCount(func(c redrive.OpenCount) int64 { return c.Open })
		sentences = append(sentences, fmt.Sprintf("%s open: neither replayed nor discarded. The oldest is from %s ago.",
			subject, formatAge(time.Since(oldest))))
	}
	if slices.ContainsFunc(open.Counts, func(c redrive.OpenCount) bool { return c.AwaitingGroup > 0 }) {
		subject := open.describeCount(func(c redrive.OpenCount) int64 { return c.AwaitingGroup })
		sentences = append(sentences, subject+" open only because the group is stopped, paused or behind. "+
			"Its retries go on without a replay once it takes records again.")
	}
	if unconfirmed > 0 {
		subject := open.describeCount(func(c redrive.OpenCount) int64 { return c.Unconfirmed })
		sentences = append(sentences, fmt.Sprintf("%s unconfirmed: %s may have been delivered again. "+
			"The oldest is from %s ago.",
			subject, english.OneOrMany(unconfirmed, "its record", "their records"),
			formatAge(time.Since(oldestUnconfirmed))))
	}
	if open.Problem != "" {
		sentences = append(sentences, "There may be more: "+term.Visible(open.Problem)+".")
	}

	p.printWrapped(term.Yellow, "", "", strings.Join(sentences, " "))
	for _, command := range []string{open.Command, open.UnconfirmedCommand} {
		if command != "" {
			p.printCommand("List", command)
		}
	}
}

// describeCount begins a sentence about the dead letters in one state, as in `2 dead letters of group "billing" are`.
func (open *openDeadLetters) describeCount(inState func(redrive.OpenCount) int64) string {
	var total int64
	groups := map[string]bool{}
	for _, count := range open.Counts {
		total += inState(count)
		if inState(count) > 0 && count.Group != "" {
			groups[count.Group] = true
		}
	}

	text := english.GroupedCount(total, "dead letter")
	if open.Problem != "" {
		text = "At least " + text
	}
	if len(groups) > 0 {
		text += " of " + joinFirstNames("group", groups)
	}
	return text + english.OneOrMany(total, " is", " are")
}

func formatAge(age time.Duration) string {
	const day = 24 * time.Hour
	if age >= 2*day {
		return english.GroupedCount(int64(age/day), "day")
	}
	return findings.FormatDuration(max(age.Round(time.Second), time.Second))
}
