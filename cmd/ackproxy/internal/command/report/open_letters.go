package report

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// countTimeout limits the count of open dead letters. The last third is for their history. Tests on a busy machine
// raise it.
var countTimeout = 2 * time.Second

// openDeadLetters is a fact beside the checks. It does not depend on the period.
type openDeadLetters struct {
	openletters.Result
	Command string `json:"command,omitempty"` // for a shell; it lists them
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
		counter, err = openletters.New(clusters, func(group string) bool { return o.group == "" || group == o.group })
	}
	if err != nil {
		return newUnknownCount(err.Error())
	}
	defer counter.Close()

	var shown []openletters.GroupTopic
	for _, t := range d.Topics {
		shown = append(shown, openletters.GroupTopic{Group: t.Group, Topic: t.Topic})
	}

	ctx, cancel := context.WithTimeout(cli.ContextOf(cmd), countTimeout)
	defer cancel()
	open := &openDeadLetters{Result: counter.Count(ctx, shown, time.Now().Add(countTimeout*2/3))}
	if len(open.Topics) == 0 && open.Problem == "" {
		if cmd.Flags().Changed("dlq-topic") {
			return newUnknownCount("no topic matches --dlq-topic")
		}
		return nil
	}

	open.Counts = slices.DeleteFunc(open.Counts, func(c redrive.OpenCount) bool { return !o.showsCount(d, &c) })
	if total, _ := open.Sum(); total > 0 {
		open.Command = o.commandForOpenDeadLetters(cmd, &open.Result)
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

// showsCount selects the groups of the report. A report without any group has all that its flags select. Dead letters
// without a group go with their topic.
func (o *options) showsCount(d *document, c *redrive.OpenCount) bool {
	isShownTopic := slices.ContainsFunc(d.Topics, func(t findings.Topic) bool { return t.Topic == c.Topic })
	switch {
	case o.topic != "" && o.topic != c.Topic && !isShownTopic:
		return false
	case o.group != "":
		return c.Group == o.group
	case len(d.Groups) == 0:
		return true
	case c.Group == "":
		return isShownTopic
	}
	return slices.ContainsFunc(d.Groups, func(g triage.Group) bool { return g.Group == c.Group })
}

func (o *options) commandForOpenDeadLetters(cmd *cobra.Command, open *openletters.Result) string {
	args := slices.Concat([]string{"dlq", "inspect"}, cli.ConnectionFlags(cmd, "config", "from", "upstream", "source"))
	if cmd.Flags().Changed("dlq-topic") {
		for _, topic := range open.Topics {
			args = append(args, suggest.Flag("--topic", topic)...)
		}
	}

	args = append(args, "--filter", "state=open")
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

	total, oldest := open.Sum()
	switch {
	case total == 0 && open.Problem != "":
		p.printWrapped(term.Plain, "", "", "Open dead letters were not counted: "+term.Visible(open.Problem)+".")
		return
	case total == 0:
		p.printWrapped(term.Plain, "", "", "No dead letter is open in the DLQ topics.")
		return
	}

	groups := map[string]bool{}
	for _, count := range open.Counts {
		if count.Open > 0 && count.Group != "" {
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
	text += fmt.Sprintf(" %s open: neither replayed nor discarded. The oldest is from %s ago.",
		english.OneOrMany(total, "is", "are"), formatAge(time.Since(oldest)))
	if open.Problem != "" {
		text += " There may be more: " + term.Visible(open.Problem) + "."
	}

	p.printWrapped(term.Yellow, "", "", text)
	p.printCommand("List", open.Command)
}

func formatAge(age time.Duration) string {
	const day = 24 * time.Hour
	if age >= 2*day {
		return english.GroupedCount(int64(age/day), "day")
	}
	return findings.FormatDuration(max(age.Round(time.Second), time.Second))
}
