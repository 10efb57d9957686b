package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/auditlog/kafkalog"
)

// maxMatches limits --max, because each match needs a search of its own in the audit log.
const maxMatches = 200

// search has the flags that find records in their source topic.
type search struct {
	key, trace, source string
	headers            []string
	since              cli.Since
	max                int
}

func (s *search) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.key, "key", "", "find the records of TOPIC with this `KEY`")
	f.StringVar(&s.trace, "trace", "", "find the records whose traceparent header has this trace `ID`")
	f.StringArrayVar(&s.headers, "header", nil, "find the records with the header `NAME=VALUE`; may be repeated")
	_ = s.since.Set("24h")
	f.Var(&s.since, "since", "search TOPIC from this age or time on, by the records' timestamps")
	f.IntVar(&s.max, "max", 20, "explain the newest `N` matches")
	f.String("upstream", "", "brokers of TOPIC, as `ADDR,ADDR`; else upstream.bootstrap, or those of --from")
	f.StringVar(&s.source, "source", "", "YAML `FILE` with bootstrap, tls and sasl for TOPIC, if -c has no login for its cluster")
}

type match struct {
	auditlog.Record
	at time.Time
}

// run returns the newest records that meet all conditions, oldest first, and the id of their topic. It reads all
// partitions even for a key, because producers differ in how they choose one.
func (s *search) run(cmd *cobra.Command, from *cli.From, name string, conditions []condition) (records []auditlog.Record, id string, err error) {
	topic, err := s.open(cmd, from, name)
	if err != nil {
		return nil, "", err
	}
	defer topic.Close()
	var newest []match
	read, found, stop := 0, 0, cli.ShowProgress(cmd, topic)
	id, unreadable, err := topic.Each(cli.ContextOf(cmd), s.since.Time, func(r *kgo.Record) {
		if read++; !slices.ContainsFunc(conditions, func(met condition) bool { return !met(r) }) {
			found, newest = found+1, append(newest, match{auditlog.Record{Topic: name, Partition: r.Partition, Offset: r.Offset}, r.Timestamp})
			slices.SortStableFunc(newest, func(a, b match) int { return a.at.Compare(b.at) })
			newest = newest[max(len(newest)-s.max, 0):]
		}
	})
	if stop(); unreadable > 0 {
		cmd.PrintErrf("batches that could not be read: %d\n", unreadable)
	}
	switch {
	case kafkalog.IsMissing(err):
		err = fmt.Errorf("the topic %s does not exist (if it is on another cluster, name that with --upstream)", name)
	case err != nil:
		err = fmt.Errorf("%w (--upstream and --source set the brokers and the login for this topic)", err)
	case found == 0:
		err = fmt.Errorf("no match among the %d records that %s has since %s (--since looks further back)", read, name, s.since.Time.Local().Format(time.DateTime))
	case found > s.max:
		cmd.PrintErrf("%d records match; these are the newest %d (--max shows more)\n", found, s.max)
	}
	for _, m := range newest {
		records = append(records, m.Record)
	}
	return records, id, cli.ReadFailed(err)
}

func (s *search) open(cmd *cobra.Command, from *cli.From, name string) (*kafkalog.Topic, error) {
	if name == "" || strings.ContainsAny(name, "/@") {
		return nil, cli.Misused("%s: with --key, --trace or --header, write only the topic", term.Visible(name))
	}
	if s.max < 1 || s.max > maxMatches {
		return nil, cli.Misused("--max: write 1 to %d", maxMatches)
	}
	cluster, err := from.SourceCluster(cmd, s.source)
	if err != nil {
		return nil, err
	}
	return cli.OpenTopic(cluster, name)
}
