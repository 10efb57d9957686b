package simulation

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/explain"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/report"
	_ "github.com/ackproxy/ackproxy/internal/testkit/testenv" // hides the user's configuration
)

// This file runs the commands. It reads their JSON with types of its own, as a user's program would.

// query is one way to run report.
type query struct {
	At    time.Duration // when the first command begins; with the brokers, commands take time
	Since time.Duration `json:",omitzero"`
	// BrokerFlags name the brokers, and perhaps the audit topic.
	BrokerFlags []string `json:",omitzero"`
}

func (q query) readsTopic() bool { return slices.Contains(q.BrokerFlags, "--from") }

// verdicts is what report says.
type verdicts struct {
	To       time.Time
	Checks   map[string]string
	Findings []finding
	Topics   []topicRow
	Lists    []listedRange // of the records that are lost or in doubt
}

type finding struct {
	Kind, Text string
	Causes     map[string]int64
	Ongoing    bool
}

type topicRow struct {
	Topic   string
	Balance balance
	Spooled int64
	Reasons map[string]string
}

type balance struct {
	Accepted   int64
	DeadLetter int64 `json:"dead_letter"`
	Lost       int64
	InFlight   int64 `json:"in_flight"`
	Waiting    int64
	Unseen     int64
	Unknown    int64
}

type listedRange struct {
	Kind, Cause string
	Partition   int
	First, Last int64
	Uncertain   bool
}

func (r listedRange) isCertainLoss() bool { return r.Kind == "lost" && !r.Uncertain }

// explanation is what explain says.
type explanation struct {
	State        string
	AssumedLimit int        `json:"assumed_limit"`
	DeadLetter   deadLetter `json:"dead_letter"`
}

type deadLetter struct{ State, Payload string }

func runCommand[T any](args ...string) (objects []T, err error) {
	root := &cobra.Command{Use: "ackproxy", SilenceUsage: true, SilenceErrors: true}
	root.AddCommand(report.New(), explain.New())
	var stdout, stderr bytes.Buffer
	exitCode := cli.Execute(root, slices.Concat(args, []string{"-o", "json"}), strings.NewReader(""), &stdout, &stderr)
	if exitCode != 0 || strings.Contains(stderr.String(), "panic: ") {
		return nil, fmt.Errorf("%v: %s", args, &stderr)
	}

	for decoder := json.NewDecoder(&stdout); decoder.More(); {
		var object T
		check(decoder.Decode(&object))
		objects = append(objects, object)
	}
	return objects, nil
}

func runReport(files []string, q query, start time.Time) (*verdicts, error) {
	if q.readsTopic() {
		files = nil
	}
	args := slices.Concat([]string{"report"}, files, q.BrokerFlags)
	if q.Since > 0 {
		args = append(args, "--since", start.Add(q.Since).UTC().Format(time.RFC3339))
	}
	reports, err := runCommand[verdicts](args...)
	if err != nil {
		return nil, err
	}
	v := &reports[0]

	// A list without records would only cost time. A record in several lists ends up with the last.
	row := v.row()
	hasLosses := row.Balance.Lost > 0 || v.hasFinding("lost")
	for _, list := range []struct {
		kind       string
		hasRecords bool
	}{
		{kind: "spooled", hasRecords: row.Spooled > 0},
		{kind: "unseen", hasRecords: row.Balance.Unseen > 0},
		{kind: "unknown", hasRecords: row.Balance.Unknown > 0},
		{kind: "lost", hasRecords: hasLosses},
	} {
		if !list.hasRecords {
			continue
		}
		listed, err := runCommand[listedRange](append(args, "--records", list.kind)...)
		if err != nil {
			return nil, err
		}
		v.Lists = append(v.Lists, listed...)
	}
	return v, nil
}

// runExplain returns no state if the logs do not have the record.
func runExplain(files []string, id recordID) explanation {
	stories, err := runCommand[explanation](slices.Concat([]string{"explain", id.String()}, files)...)
	if err != nil {
		return explanation{}
	}
	return stories[0]
}

func (v *verdicts) row() topicRow {
	if i := slices.IndexFunc(v.Topics, func(t topicRow) bool { return t.Topic == topic }); i >= 0 {
		return v.Topics[i]
	}
	return topicRow{}
}

func (v *verdicts) hasFinding(kind string) bool {
	return slices.ContainsFunc(v.Findings, func(f finding) bool { return f.Kind == kind })
}

func (v *verdicts) listedRecords() map[recordID]listedRange {
	listed := map[recordID]listedRange{}
	for _, r := range v.Lists {
		for offset := r.First; offset <= r.Last; offset++ {
			listed[recordID{Partition: r.Partition, Offset: offset}] = listedRange{
				Kind:      r.Kind,
				Cause:     r.Cause,
				Uncertain: r.Uncertain,
			}
		}
	}
	return listed
}
