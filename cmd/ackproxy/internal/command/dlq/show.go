package dlq

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const defaultShowLimit = 10

func newShowCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Print dead letters with their keys, headers and values",
		Long: `Print ten dead letters, the open ones first: why each failed, which consumer had it, what has become
of it, and its key, headers and value. A heading names the source record, as TOPIC/PARTITION/OFFSET.

A job that was retried has a dead letter for each round of retries. Only the latest is printed.

Avro, Protobuf and JSON Schema in Confluent's wire format are shown as JSON. The schemas come from
--schema-registry, or from schema.registry.url in the file of --command-config. Other binary data is
shown as hex, control characters are escaped, and fields are cut after 16 KiB.

-o json has the exact bytes in key_base64 and value_base64, and what a schema has decoded in key_json and value_json.
With -o json or --limit 0, earlier rounds are printed too, and open dead letters do not come first.
--limit also applies to JSON.

--value-only prints the whole value of one dead letter, to correct it for "dlq redrive --value-file".
If several match, exactly one of them must be open.` + clusterHelp + filterHelp + `

Exit codes:
  0  the dead letters were printed, or none matches
  1  something could not be read, or --value-only has no value to print
  2  the configuration or the command line is wrong`,
		Example: `  ackproxy dlq show --topic dlq.orders --filter key=order-17
  ackproxy dlq show --bootstrap-server localhost:9092 --filter header.tenant=acme --limit 0 -o json
  ackproxy dlq show --topic dlq.orders --filter key=order-17 --value-only > value.json`,
		Args: cobra.NoArgs,
	}

	i := &inspection{cmd: cmd, showsPayloads: true}
	i.bindCommand()
	cmd.Flags().IntVar(&i.limit, "limit", defaultShowLimit, "print at most `N` dead letters; 0 means all")
	i.addValueOnlyFlag()
	return cmd
}

// keyValue is the JSON form of a record's or a header's key and value.
type keyValue struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64"`
}

func keyValueAsTextAndBase64(key, value []byte) keyValue {
	asText := func(data []byte) *string {
		if data == nil || !utf8.Valid(data) {
			return nil
		}
		return new(string(data))
	}
	return keyValue{Key: asText(key), KeyBase64: key, Value: asText(value), ValueBase64: value}
}

// shownDeadLetter is the JSON form of a dead letter with its payload.
type shownDeadLetter struct {
	*redrive.Letter
	keyValue
	decodedKeyValue
	Headers []keyValue `json:"headers"`
}

// showDeadLetter prints a dead letter, defers it behind the open ones, or stops the reading if the limit is reached.
func (i *inspection) showDeadLetter(l *redrive.Letter, record *kgo.Record) error {
	if i.payloads.onlyValue != nil {
		i.truncated = i.payloads.onlyValue.add(l, record)
		return nil
	}
	if i.limit > 0 && i.shown == i.limit {
		i.matched++
		i.truncated = true
		return nil
	}

	if i.isPartOfJob(l) {
		keep := func() *shownDeadLetter { return i.newShownDeadLetter(new(*l), cloneRecord(record)) }
		if i.jobs.add(l, i.limit, keep) {
			i.matched++
		}
		return nil
	}

	i.matched++
	if i.format == cli.FormatJSON {
		i.shown++
		return cli.WriteJSON(i.cmd.OutOrStdout(), i.newShownDeadLetter(l, record))
	}
	if !i.shouldDefer(l) {
		return i.printShownText(i.newShownDeadLetter(l, record).formatText(i.explainCommand(l), nil))
	}
	if i.shown+len(i.deferred) < i.limit { // as text, because the record would keep its fetch response in memory
		i.deferred = append(i.deferred, i.newShownDeadLetter(l, record).formatText(i.explainCommand(l), nil))
	}
	return nil
}

// isPartOfJob reports whether a dead letter is printed together with the other rounds of its job.
func (i *inspection) isPartOfJob(l *redrive.Letter) bool {
	return hasRounds(l) && i.limit > 0 && i.format != cli.FormatJSON
}

// cloneRecord returns a payload that keeps no fetch response in memory.
func cloneRecord(record *kgo.Record) *kgo.Record {
	cloned := &kgo.Record{Key: bytes.Clone(record.Key), Value: bytes.Clone(record.Value)}
	for _, h := range record.Headers {
		cloned.Headers = append(cloned.Headers, kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	return cloned
}

// shouldDefer reports whether a dead letter is printed only if the open dead letters leave room for it.
func (i *inspection) shouldDefer(l *redrive.Letter) bool {
	isHandled := l.State != "" && !l.IsOpen()
	return isHandled && i.limit > 0 && i.format != cli.FormatJSON
}

func (i *inspection) printDeferredDeadLetters() {
	formatJobs := func(jobs []*shownJob) (texts []string) {
		for _, job := range jobs {
			texts = append(texts, job.latest.formatText(i.explainCommand(job.latest.Letter), job.formatRounds()))
		}
		return texts
	}
	open, others := i.jobs.inOrder()
	i.deferred = slices.Concat(formatJobs(open), formatJobs(others), i.deferred)

	for _, text := range i.deferred {
		if i.shown < i.limit && i.outputErr == nil {
			i.outputErr = i.printShownText(text)
		}
	}
}

func (i *inspection) printShownText(text string) error {
	i.shown++
	if _, err := fmt.Fprintln(i.cmd.OutOrStdout(), text); err != nil {
		return cli.Failed(err)
	}
	return nil
}

func (i *inspection) newShownDeadLetter(l *redrive.Letter, record *kgo.Record) *shownDeadLetter {
	var headers []policy.RecordHeader
	for _, h := range record.Headers {
		headers = append(headers, policy.RecordHeader(h))
	}
	shown := shownDeadLetter{
		Letter:          l,
		keyValue:        keyValueAsTextAndBase64(record.Key, record.Value),
		decodedKeyValue: i.decodeKeyValue(record),
		Headers:         []keyValue{},
	}
	for _, h := range letter.Original(headers) {
		shown.Headers = append(shown.Headers, keyValueAsTextAndBase64([]byte(h.Key), h.Value))
	}
	return &shown
}

// formatSourceRecord names a record by the values that the filters topic, partition and offset compare.
func formatSourceRecord(topic string, partition int32, offset int64) string {
	return fmt.Sprintf("%s/%d/%d", visibleOrDash(topic), partition, offset)
}

// explainCommand returns the command for the history of a dead letter's record, or "" if its record is not known.
func (i *inspection) explainCommand(l *redrive.Letter) string {
	if l.Topic == "" || l.SourcePartition < 0 || l.SourceOffset < 0 || strings.HasPrefix(l.Topic, "-") {
		return ""
	}

	record := firstRecordOf(l)
	if _, err := source.ParseRecord(record); l.Job != "" && (err != nil || strings.HasPrefix(record, "-")) {
		return ""
	}

	args := []string{"explain", record}
	if l.Group != "" {
		args = append(args, suggest.Flag("--group", l.Group)...)
	}
	if bootstrap, _ := i.cmd.Flags().GetStringSlice("bootstrap"); len(bootstrap) > 0 {
		args = append(args, suggest.Flag("--bootstrap-server", strings.Join(bootstrap, ","))...)
	}
	return suggest.Command(append(args, cli.ConnectionFlags(i.cmd, "admin", "config", "from", "upstream", "source")...)...)
}

// describeWorker names who had the last delivery, as far as the dead letter says.
func describeWorker(l *redrive.Letter) string {
	var parts []string
	for _, part := range [][2]string{{"client id", l.ClientID}, {"member", l.Member}, {"principal", l.Principal}} {
		if part[1] != "" {
			parts = append(parts, part[0]+" "+term.Visible(part[1]))
		}
	}
	return strings.Join(parts, ", ")
}

// describeStatus says what has become of a dead letter's record, in the order in which it happened.
func describeStatus(l *redrive.Letter) string {
	var events []string
	if wasSentByScheduler(l) {
		events = append(events, strings.TrimSpace(formatOutcomeColumn(l))+describeActor("", l.ReplayedAt))
	} else if l.ReturnedTo != "" {
		target := term.Visible(cmp.Or(l.Copies, l.ReturnedTo))
		if len(strings.Split(l.Copies, ",")) < len(strings.Split(l.ReturnedTo, ",")) { // an old replay names no copy
			target = term.Visible(l.ReturnedTo)
		}
		replay := "replayed to " + target + describeActor(l.ReplayedBy, l.ReplayedAt)
		if l.Edited {
			replay += ", with a value edited" + describeActor(l.EditedBy, time.Time{})
		}
		events = append(events, replay)
	}
	if l.Discarded {
		events = append(events, "discarded"+describeActor(l.DiscardedBy, l.DiscardedAt))
	}

	if len(events) == 0 {
		return cmp.Or(strings.TrimSpace(formatOutcomeColumn(l)), l.State)
	}
	if l.DiscardedAt.Before(l.ReplayedAt) {
		slices.Reverse(events)
	}
	return strings.Join(events, ", then ")
}

func describeActor(user string, at time.Time) (text string) {
	if user != "" {
		text = " by " + term.Visible(user)
	}
	if !at.IsZero() {
		text += " at " + at.UTC().Format(time.RFC3339)
	}
	return text
}

func (l *shownDeadLetter) formatText(explainCommand string, rounds []string) string {
	var out strings.Builder
	printField := func(name, text string) {
		if text != "" {
			fmt.Fprintf(&out, "  %-8s %s\n", name, text)
		}
	}

	heading := formatSourceRecord(l.Topic, l.SourcePartition, l.SourceOffset)
	if l.Job != "" {
		heading = fmt.Sprintf("%s, in round %d as %s", term.Visible(l.Job), l.Rounds, heading)
	}
	fmt.Fprintf(&out, "%s, dead letter at %s\n", heading, formatDeadLetterLocation(l.Letter))
	if hasRounds(l.Letter) {
		printField("status", describeStatus(l.Letter))
	}
	for _, line := range rounds {
		printField("failed", line)
	}

	printField("group", term.Visible(l.Group))
	printField("time", l.Time.UTC().Format(time.RFC3339))
	printField("reason", term.Visible(l.Reason))
	printField("message", term.Visible(l.Message))
	printField("worker", describeWorker(l.Letter))
	if l.DeliveryCount > 0 {
		printField("attempts", fmt.Sprint(l.DeliveryCount))
	}
	if !hasRounds(l.Letter) {
		printField("status", describeStatus(l.Letter))
	}
	printField("note", term.Visible(l.DiscardNote))
	printField("history", explainCommand)

	isEmpty := l.KeyBase64 == nil && l.ValueBase64 == nil && len(l.Headers) == 0
	if lacksPayload(l.Payload, isEmpty) {
		printField("payload", `none ("dlq redrive --reread TOPIC" replays the record from its source topic)`)
		return out.String()
	}

	printField("key", formatDecoded(l.KeyBase64, l.key))
	for _, h := range l.Headers {
		printField("header", term.Visible(string(h.KeyBase64))+": "+formatBytes(h.ValueBase64))
	}
	printField("value", formatDecoded(l.ValueBase64, l.value))
	return out.String()
}

// lacksPayload reports whether dead letters have no copy of their records. Other tools do not state the payload.
func lacksPayload(payloadStatus string, isEmpty bool) bool {
	return payloadStatus == string(letter.Omitted) || payloadStatus == string(letter.Unavailable) ||
		(payloadStatus == "" && isEmpty)
}

// printShowSummary writes to standard error, so that standard output has only dead letters.
func (i *inspection) printShowSummary(readAll bool) {
	switch {
	case i.payloads.onlyValue != nil: // its error says what has matched
	case i.matched > i.shown && len(i.deferred) > 0:
		i.cmd.PrintErrf("%s %d of the matching dead letters, open ones first. --limit 0 prints all.\n",
			english.OneOrMany(i.shown, "This is", "These are"), i.shown)
	case i.matched > i.shown && i.shown == 1:
		i.cmd.PrintErrln("This is the first matching dead letter. --limit 0 prints all.")
	case i.matched > i.shown:
		i.cmd.PrintErrf("These are the first %d matching dead letters. --limit 0 prints all.\n", i.shown)
	case i.shown == 0 && readAll:
		i.cmd.PrintErrln(i.describeNoDeadLetters())
	}
}
