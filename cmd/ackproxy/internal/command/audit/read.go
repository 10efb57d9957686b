package audit

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/auditlog/verify"
)

func readFiles(cmd *cobra.Command, v *verify.Verifier, names []string) error {
	for _, name := range names {
		in := &verify.Input{Prefix: name + ":", Ordered: true}
		if name == "-" { // it may be several files in any order, or the dump of a topic
			in = &verify.Input{Prefix: "standard input:"}
		}
		err := auditlog.EachNumbered(name, cmd.InOrStdin(), func(line []byte, number int64) {
			v.Add(line, verify.Place{In: in, Number: number})
		})
		if err != nil {
			return cli.ReadFailed(err)
		}
	}
	return nil
}

func (o *options) readTopic(cmd *cobra.Command, v *verify.Verifier) (complete time.Time, err error) {
	topic, _, err := o.from.Open(cmd)
	if err != nil {
		return complete, err
	}
	defer topic.Close()
	defer cli.ShowProgress(cmd, topic)()
	partitions := map[int32]*verify.Input{}
	complete, err = topic.Scan(cli.ContextOf(cmd), o.since.Time, func(r *kgo.Record) {
		if partitions[r.Partition] == nil {
			partitions[r.Partition] = &verify.Input{Prefix: fmt.Sprintf("%s/%d/", r.Topic, r.Partition), Partition: true}
		}
		v.Add(r.Value, verify.Place{In: partitions[r.Partition], Number: r.Offset, Stored: r.Timestamp.UnixMilli()})
	})
	return complete, cli.ReadFailed(err)
}
