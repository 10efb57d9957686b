package explain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// maxMatches limits --max, because each match needs a search of its own in the audit log.
const maxMatches = 200

// search has the flags that find records in their source topic.
type search struct {
	key, keyHex, trace singleUseFlag
	contains, headers  []string
	since              cli.Since
	max                int
}

// singleUseFlag is the value of a flag that must not be repeated, because a record that is left out would look missing.
// It implements pflag.Value.
type singleUseFlag struct {
	text string
	set  bool
}

// String returns the text.
func (f *singleUseFlag) String() string { return f.text }

// Type returns the type for the help.
func (f *singleUseFlag) Type() string { return "string" }

// Set takes the first value.
func (f *singleUseFlag) Set(text string) error {
	if f.set {
		return errors.New("a record has only one; run the command for each")
	}
	*f = singleUseFlag{text: text, set: true}
	return nil
}

func (s *search) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Var(&s.key, "key", "find the records of TOPIC with this `KEY`")
	f.Var(&s.keyHex, "key-hex", "find the records whose key has these bytes, in `HEX`")
	f.StringArrayVar(&s.contains, "contains", nil,
		"find the records with `TEXT` in their key, value or headers; may be repeated")
	f.Var(&s.trace, "trace", "find the records with this trace `ID` in a header of W3C, B3 or Jaeger")
	f.StringArrayVar(&s.headers, "header", nil, "find the records with the header `NAME=VALUE`; may be repeated")
	_ = s.since.Set("24h")
	f.Var(&s.since, "since", "search TOPIC since this age or time, by the records' timestamps")
	f.IntVar(&s.max, "max", 20, "explain the newest `N` matches")
}

func (s *search) checkTopicAndMax(topic string) error {
	if topic == "" || strings.ContainsAny(topic, "/@") {
		return cli.UsageErrorf("%s: with %s, write only the topic", term.Visible(topic), searchFlags)
	}
	if s.max < 1 || s.max > maxMatches {
		return cli.UsageErrorf("--max: write 1 to %d", maxMatches)
	}
	return nil
}

// recordToExplain is a record to explain. Only the match of a search has more than its position.
type recordToExplain struct {
	source.Record
	topicID      string
	key          *shownKey
	timestamp    time.Time
	replayedFrom letter.Info // the dead letter from which a redrive has replayed it; without an ID if none has
	reasons      reasons

	// These are set if the search has found only a dead letter of the record.
	deadLetter     string // as TOPIC/PARTITION/OFFSET
	deadLetterTime time.Time
}

// scanResult is one pass over a topic.
type scanResult struct {
	kafkalog.Visited
	newest      []recordToExplain
	read, found int

	// These explain a miss. They are counted only until the first match.
	keyless, binary int
	binaryKey       *shownKey // an example
	similar         int       // records that --contains would find
}

// findNewestMatches returns the newest records that meet all conditions, oldest first. It reads all partitions even for
// a key, because producers differ in how they choose one. If the topic has none, it calls findElsewhere.
func (s *search) findNewestMatches(
	cmd *cobra.Command,
	topic *kafkalog.Topic,
	conditions []condition,
	findElsewhere func() []recordToExplain,
) ([]recordToExplain, error) {
	stop := cli.ShowProgress(cmd, topic)
	result, err := s.scanTopic(cmd, topic, conditions)
	if errors.Is(err, kafkaread.ErrTopicDeleted) { // another may have its name now
		result, err = s.scanTopic(cmd, topic, conditions)
	}

	stop()
	if result.Offline != "" {
		cli.Warn(cmd)("the search is incomplete: " + result.Offline)
	}
	if result.Unreadable > 0 {
		cmd.PrintErrf("batches that could not be read: %d\n", result.Unreadable)
	}

	if err == nil && result.found == 0 {
		if matches := findElsewhere(); len(matches) > 0 {
			return matches, nil
		}
	}

	switch {
	case kafkalog.IsTopicMissing(err):
		err = fmt.Errorf("the topic %s does not exist (if it is on another cluster, name that with --upstream)",
			topic.Name)
	case err != nil && mayBeAccessError(topic, err):
		err = fmt.Errorf("%w (--bootstrap-server and --command-config set the brokers and the credentials for this topic; if the audit topic is on another cluster, use --source)", err)
	case err != nil:
	case result.found == 0 && result.Offline != "":
		err = errors.New("no record matches in the other partitions")
	case result.found == 0:
		err = s.noMatchError(cmd, topic.Name, result)
	case result.found > s.max:
		cmd.PrintErrf("%d records match; %s (--max shows more)\n", result.found,
			english.OneOrMany(s.max, "this is the newest", fmt.Sprint("these are the newest ", s.max)))
	}

	for i := range result.newest {
		result.newest[i].topicID = result.TopicID
	}
	return result.newest, cli.ReadFailed(err)
}

// mayBeAccessError reports whether other brokers or credentials could fix a failed search.
func mayBeAccessError(topic *kafkalog.Topic, err error) bool {
	return (topic.Done.Load() == 0 && !errors.Is(err, kafkaread.ErrQuota)) ||
		errors.Is(err, kerr.TopicAuthorizationFailed)
}

func (s *search) scanTopic(
	cmd *cobra.Command,
	topic *kafkalog.Topic,
	conditions []condition,
) (result *scanResult, err error) {
	result = &scanResult{}
	text := s.valueToSuggestForContainsFlag(cmd)
	isSimilar := containsText(text)
	result.Visited, err = topic.Records(cli.ContextOf(cmd), s.since.Time, func(r *kgo.Record) {
		result.read++
		if meetsAll(conditions, r) {
			result.addMatch(r, s.max)
		} else if result.found == 0 {
			result.addNonMatchingRecord(r, text != "" && isSimilar(r))
		}
	})
	return result, err
}

func (s *scanResult) addMatch(r *kgo.Record, limit int) {
	s.found++
	match := recordToExplain{
		Record:    source.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset},
		key:       newShownKey(r.Key),
		timestamp: r.Timestamp,
	}

	if info, _ := letter.Read(headersOf(r)); info.Topic == "" { // a dead letter itself names its topic
		match.replayedFrom = info
	}

	s.newest = append(s.newest, match)
	slices.SortStableFunc(s.newest, func(a, b recordToExplain) int { return a.timestamp.Compare(b.timestamp) })
	s.newest = s.newest[max(len(s.newest)-limit, 0):]
}

func (s *scanResult) addNonMatchingRecord(r *kgo.Record, similar bool) {
	if similar {
		s.similar++
	}

	switch {
	case r.Key == nil:
		s.keyless++
	case !isText(r.Key):
		s.binary++
		if s.binaryKey == nil {
			s.binaryKey = newShownKey(r.Key)
		}
	}
}

// valueToSuggestForContainsFlag returns what the user has asked for exactly, and might find with --contains.
func (s *search) valueToSuggestForContainsFlag(cmd *cobra.Command) string {
	switch {
	case len(s.contains) > 0:
		return ""
	case cmd.Flags().Changed("key"):
		return s.key.text
	case cmd.Flags().Changed("trace"):
		return strings.TrimSpace(s.trace.text)
	case len(s.headers) > 0:
		_, value, _ := strings.Cut(s.headers[0], "=")
		return value
	}

	return ""
}

// noMatchError says that nothing matches, and what the topic suggests to try instead.
func (s *search) noMatchError(cmd *cobra.Command, topic string, result *scanResult) error {
	text := fmt.Sprintf("no match among the %s that %s has since %s",
		english.Count(result.read, "record"), topic, s.since.Time.Local().Format(time.DateTime))
	byKey := cmd.Flags().Changed("key") || cmd.Flags().Changed("key-hex")
	if result.binary > 0 && (byKey || len(s.contains) > 0) {
		text += fmt.Sprintf(". %d of their keys %s binary; one record has %s. --key-hex takes such bytes",
			result.binary, english.OneOrMany(result.binary, "is", "are"), result.binaryKey)
	}
	if byKey && result.keyless > 0 {
		text += fmt.Sprintf(". Records without a key: %d", result.keyless)
	}
	if result.similar > 0 {
		text += fmt.Sprintf(". With --contains instead, %d would match: it searches keys, values and headers",
			result.similar)
	}

	if result.Older > 0 {
		text += fmt.Sprintf(". Older offsets: %d; --since looks further back", result.Older)
	}
	return errors.New(text)
}
