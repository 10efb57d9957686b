package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// followUpCommand returns the command that comes after a finding, for the same log, or nothing.
func (o *options) followUpCommand(cmd *cobra.Command, a *analysis, f *findings.Finding) string {
	var args []string
	switch {
	case f.Kind == findings.Lost && f.Causes[findings.CauseNoPayload] == 0, f.Kind == findings.Repeated,
		f.Kind == findings.Unseen:
		args = o.listRecordsArgs(cmd, a, string(f.Kind), f.Group, f.Topic)
	case f.Example != nil:
		record := f.Example.String()
		if strings.HasPrefix(record, "-") { // it would pass for a flag
			args = append(args, "explain")
			args = append(args, suggest.Flag("--group", f.Group)...)
			return o.commandForSameLog(cmd, args, []string{record})
		}
		args = append(args, "explain", record)
		args = append(args, suggest.Flag("--group", f.Group)...)
	default:
		return ""
	}

	return o.commandForSameLog(cmd, args, nil)
}

// sameInputRemark ends a command that needs the same standard input.
const sameInputRemark = " # with the same input"

// listRecordsArgs returns the arguments that list a topic's records of a kind, for commandForSameLog.
func (o *options) listRecordsArgs(cmd *cobra.Command, a *analysis, kind, group, topic string) []string {
	args := slices.Concat([]string{"report", "--records", kind}, suggest.Flag("--group", group),
		suggest.Flag("--topic", topic),
		o.periodFlags(cmd, a), cli.GivenFlags(cmd, "upstream", "source"))
	if !o.inTopic { // the list depends on what the brokers say
		args = append(args, cli.GivenFlags(cmd, "config")...)
	}
	return args
}

// deadLetterNote names the command for the dead letters of the period, or returns "".
func deadLetterNote(cmd *cobra.Command, r *findings.Report) string {
	var records int64
	groups := map[string]bool{}
	for _, t := range r.Topics {
		if t.DeadLettered > 0 {
			records += t.DeadLettered
			groups[t.Group] = true
		}
	}

	if records == 0 {
		return ""
	}

	subject := fmt.Sprintf("the %s of %s", english.GroupedCount(records, "new dead letter"), joinFirstNames("group",
		groups))
	args := []string{"dlq", "inspect"}
	switch {
	case suggest.ViaKubectl(): // the plugin finds the brokers
	case cli.NamesCluster(cmd):
		args = append(args, cli.ConnectionFlags(cmd, "config", "from", "upstream", "source")...)
	default:
		return "To see " + subject +
			", run ackproxy dlq inspect with -c (the proxy's configuration) or --bootstrap-server."
	}
	return "To see " + subject + ":\n" + suggest.Command(args...)
}

// remedyTarget returns how the commands of remedies reach the same proxies.
func (o *options) remedyTarget(cmd *cobra.Command) remedy.Target {
	names := []string{"admin", "rules", "configmap"}
	if o.inTopic {
		names = append(names, "from", "config", config.BootstrapServerFlag, config.CommandConfigFlag)
	}
	return remedy.Target{Program: suggest.ThisProgram(), Flags: cli.GivenFlags(cmd, names...)}
}

// periodFlags returns the flags for the same period. Where ages count from the clock, they become times.
func (o *options) periodFlags(cmd *cobra.Command, a *analysis) (args []string) {
	moves := o.inTopic || o.readsFromAdminPort(cmd)
	add := func(name, written string, at time.Time) {
		switch {
		case at.IsZero():
		case moves:
			args = append(args, name, at.Local().Format(time.RFC3339))
		default:
			args = append(args, name, written)
		}
	}

	add("--since", o.since.String(), a.since)
	add("--until", o.until.String(), a.until)
	return args
}

// commandForSameLog completes a command with the flags and files that name the log. arguments come before the files.
func (o *options) commandForSameLog(cmd *cobra.Command, args, arguments []string) string {
	switch {
	case o.inTopic:
		args = append(args, "--from", o.from.URL)
		if *o.from.File != "" {
			args = append(args, "-c", *o.from.File)
		}
	case o.in.Admin != "":
		args = append(args, "--admin", o.in.Admin)
	}

	args = append(args, cli.ConnectionFlags(cmd)...)
	arguments = append(arguments, o.in.Files...)
	if slices.ContainsFunc(arguments, func(s string) bool { return len(s) > 1 && s[0] == '-' }) {
		args = append(args, "--")
	}

	args = append(args, arguments...)
	command := suggest.Command(args...)
	if !o.inTopic && !o.onlyBrokers && o.in.UsesStdin(cmd) {
		command += sameInputRemark
	}
	return command
}

// explainEmptyReport explains a report without any records.
func (o *options) explainEmptyReport(a *analysis) string {
	const nothing = "There is nothing to report on: "
	switch {
	case o.onlyBrokers && o.group != "" && a.external.Brokers != nil &&
		a.external.Brokers.Groups[o.group].Problem != "":
		return nothing + "there is no log, and " + term.Visible(a.external.Brokers.Groups[o.group].Problem) + "."
	case o.onlyBrokers:
		return nothing +
			"there is no log, and the brokers list no such topic of a share group that this user may describe."
	case o.group != "" && len(a.groups) > 0 && !a.groups[o.group]:
		return fmt.Sprintf(nothing+"the log has no deliveries to group %s. It has deliveries to %s.",
			english.Quote(o.group), joinFirstNames("group", a.groups))
	case o.topic != "" && len(a.topics) > 0 && !a.topics[o.topic]:
		return fmt.Sprintf(nothing+"the log has no deliveries from topic %s. It has deliveries from %s.",
			english.Quote(o.topic), joinFirstNames("topic", a.topics))
	case o.inTopic, o.readsProxyFiles() && a.first.Before(a.since):
		return fmt.Sprintf(nothing+"the log has no deliveries since %s. --since looks further back.",
			a.since.Local().Format(time.DateTime))
	case a.eventCount > 0 && !a.selection.from.IsZero() && a.first.Before(a.since):
		return fmt.Sprintf(nothing+"the log has no deliveries in this period. It ends at %s.",
			a.last.Local().Format(time.DateTime))
	case a.eventCount > 0 && (!o.since.Time.IsZero() || !a.until.IsZero()):
		return fmt.Sprintf(nothing+"the log has no deliveries in this period. It covers %s.",
			formatPeriod(a.first, a.last))
	}

	return nothing +
		"the log has no deliveries. Do the consumers connect through ackproxy, and can their proxies write the audit log?"
}

// joinFirstNames lists a few names.
func joinFirstNames(kind string, names map[string]bool) string {
	const maxShown = 8
	return english.NamedList(kind, slices.Sorted(maps.Keys(names)), maxShown)
}
