package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// NoDelivery is the state in JSON of a record of which the log has no delivery to a group.
const NoDelivery story.State = "no_delivery"

// ExplainedUndelivered is the JSON form of such a record. It begins like the JSON of a story.
type ExplainedUndelivered struct {
	Record  story.Record      `json:"record"`
	State   story.State       `json:"state"`
	Events  []json.RawMessage `json:"events"` // always empty
	Lacks   []coverage.Gap    `json:"lacks"`
	Proxies []string          `json:"proxies"`

	Reason          story.Reason `json:"reason"`
	Text            string       `json:"text"`
	OldestUnsettled *int64       `json:"oldest_unsettled,omitempty"`
	StartOffset     *int64       `json:"start_offset,omitempty"`
	Lag             *int64       `json:"lag,omitempty"`

	Limits []findings.FetchLimit `json:"limits,omitempty"`
}

// ExplainUndelivered returns the JSON form of a record without a delivery.
func ExplainUndelivered(u *story.Undelivered) ExplainedUndelivered {
	out := ExplainedUndelivered{
		Record:  u.Record,
		State:   NoDelivery,
		Events:  []json.RawMessage{},
		Lacks:   append([]coverage.Gap{}, u.Gaps...),
		Proxies: u.Log.Proxies(),
		Reason:  u.Reason(),
		Text:    strings.Join(describeUndeliveredReason(u), " "),
		Limits:  describeLimits(u.Limits(), u.Log.Proxies()),
	}

	if u.Oldest != nil {
		out.OldestUnsettled = &u.Oldest.Record.Offset
	}
	if g := u.Group; g != nil && g.Started {
		out.StartOffset = &g.Start
		out.Lag = g.Lag
	}
	return out
}

var reasonHeadlines = map[story.Reason]string{
	story.NoSuchOffset:    "there is no such offset",
	story.NotARecord:      "there is no record at this offset",
	story.Expired:         "no delivery in the log, and the topic no longer has the record",
	story.Aborted:         "not delivered, its transaction was aborted",
	story.OpenTransaction: "not delivered yet, waiting for an open transaction",
	story.NoGroup:         "not delivered, no share group is known to read the partition",
	story.NoSuchGroup:     "the brokers know no such share group",
	story.NotStarted:      "no delivery in the log, and the group has settled nothing in the partition",
	story.NoMembers:       "not delivered yet, no member reads the partition",
	story.Paused:          "no delivery yet, ackproxy has paused the deliveries",
	story.Blocked:         "not delivered yet, waiting behind a record that blocks the partition",
	story.NotReached:      "no delivery yet, the group has not reached this offset",
	story.Passed:          "no delivery in the log, but the group has moved past this offset",
}

// PrintUndelivered writes why a record has no delivery. command tells the story of the oldest unsettled record, and may
// be empty.
func PrintUndelivered(w io.Writer, u *story.Undelivered, command string) error {
	const maxGaps = 5
	t := &storyWriter{look: term.DetectTheme(term.IsTerminal(w), os.Getenv), columns: term.Columns(w)}
	r := &u.Record

	t.text.WriteString(t.look.Paint(term.Bold,
		fmt.Sprintf("%s/%d/%d", term.Visible(cmp.Or(r.Topic, r.TopicID)), r.Partition, r.Offset)))

	if r.Group != "" {
		t.text.WriteString(" in " + english.Named("group", r.Group))
	}

	t.text.WriteString(": " + t.look.Paint(term.Yellow, reasonHeadlines[u.Reason()]) + "\n")
	for _, sentence := range describeUndeliveredReason(u) {
		t.writeWrapped(0, term.Plain, "", sentence)
	}

	if command != "" {
		t.text.WriteString("This command shows the history of that offset:\n  " + command + "\n")
	}

	t.writeLimits(u.Limits(), u.Log.Proxies())
	for i, gap := range u.Gaps[:min(len(u.Gaps), maxGaps)] {
		if i == 0 {
			t.text.WriteString("\n" + t.look.Paint(term.Yellow,
				"A delivery may be among the events that are missing from the audit log:") +
				"\n")
		}
		t.text.WriteString("  ")
		t.writeWrapped(2, term.Plain, "", DescribeGap(gap))
	}

	if more := len(u.Gaps) - maxGaps; more > 0 {
		fmt.Fprintf(&t.text, "  and %s, which -o json lists\n", english.Count(more, "more gap"))
	}
	if proxies := u.Log.Proxies(); len(proxies) > 0 && r.Group != "" {
		t.text.WriteByte('\n')
		t.writeWrapped(0, term.Plain, "", DescribeCoverage(proxies))
	}

	_, err := io.WriteString(w, t.text.String())
	return err
}

// describeUndeliveredReason returns the evidence for the reason, and what follows from it.
func describeUndeliveredReason(u *story.Undelivered) []string {
	source := u.Source
	switch u.Reason() {
	case story.NoSuchOffset:
		if u.Record.Partition >= source.Partitions {
			return []string{fmt.Sprintf("The last partition of the topic is %d.", source.Partitions-1)}
		}
		return []string{fmt.Sprintf("The next record of the partition will get offset %d.", source.End)}
	case story.NotARecord:
		return []string{"The offset has the marker of a transaction, or its record was compacted away."}
	case story.Expired:
		return append([]string{fmt.Sprintf("The partition now begins at offset %d.", source.Start)},
			describeGroupProgress(u)...)
	case story.NoSuchGroup:
		if u.Group.OtherType {
			return []string{"The name belongs to a consumer group, or to another type of group that is not a share group. Such a group acknowledges no single records."}
		}
		const maxNames = 10
		if len(u.Others) == 0 {
			return []string{"Check the group's name."}
		}
		return []string{"Check the group's name. The groups that read this partition include " +
			english.QuotedList(u.Others, maxNames) + "."}
	case story.Aborted:
		if !u.Group.ReadCommitted() {
			return []string{"A group with share.isolation.level=read_committed never gets such a record. " +
				"This group has moved past the record; the group's settings cannot be read."}
		}
		return []string{"The group has share.isolation.level=read_committed, so it never gets this record."}
	case story.OpenTransaction:
		return []string{fmt.Sprintf("A producer's transaction is open since offset %d. The group has share.isolation.level=read_committed, so it gets nothing from there on until the transaction ends.",
			source.StableEnd)}
	case story.NoGroup:
		return []string{"The record is in the topic. Neither the log nor the brokers name a group for its partition. The brokers show only the groups that you may describe."}
	case story.NotStarted:
		text := "The record is in the topic, but the group has no start offset for its partition."
		if u.Group.Unassigned {
			return []string{text + " The partition is assigned to no member."}
		}
		if u.Group.Assigned {
			text += " The partition is assigned to a member."
		}
		return append([]string{text}, describeAutoOffsetReset(u)...)
	case story.NoMembers:
		return append(describeGroupProgress(u),
			"The record stays in the topic until a member of the group subscribes to it.")
	case story.Paused:
		return append(describeGroupProgress(u), "A pause does not count as a delivery attempt.")
	case story.Blocked:
		limit := "a limited number of offsets (share.partition.max.record.locks)"
		if u.Group != nil && u.Group.Window > 0 {
			limit = fmt.Sprintf("%d offsets (share.partition.max.record.locks)", u.Group.Window)
		}
		return append(describeGroupProgress(u),
			fmt.Sprintf("The broker delivers only %s, counted from the oldest unsettled record. "+
				"Later records wait until offset %d is settled.",
				limit, u.Oldest.Record.Offset))
	case story.Passed:
		return append(describeGroupProgress(u), describePossibleSkipCauses(u)...)
	}

	if u.Progress.Started() {
		return describeGroupProgress(u)
	}

	return append(describeGroupProgress(u),
		"The log has no delivery to this group from the partition. If its members do not use these proxies, they may hold the record already.")
}

// describeGroupProgress says how far the group has come, by the log and by the brokers.
func describeGroupProgress(u *story.Undelivered) (sentences []string) {
	if p := u.Progress; p.Started() {
		switch offset := u.Record.Offset; {
		case p.Highest.Offset < offset:
			sentences = append(sentences, fmt.Sprintf("The highest offset delivered to the group is %d, at %s.",
				p.Highest.Offset, formatLocalTime(p.Highest.At)))
		case p.Lowest.Offset > offset:
			sentences = append(sentences, fmt.Sprintf("The group's deliveries in the log begin with offset %d, at %s.",
				p.Lowest.Offset, formatLocalTime(p.Lowest.At)))
		default:
			sentences = append(sentences, "The log has deliveries of earlier and of later offsets.")
		}
	}

	if g := u.Group; g != nil && g.Deleted > 0 {
		sentences = append(sentences,
			fmt.Sprintf("The broker says that %s %s deleted before the group had settled %s. Its lag is %d.",
				english.Count(g.Deleted, "offset"), english.OneOrMany(g.Deleted, "was", "were"),
				english.OneOrMany(g.Deleted, "it", "them"), *g.Lag))
	} else if g != nil && g.Lag != nil && *g.Lag == 0 { // the stored start offset may be behind, and would only confuse
		sentences = append(sentences, "The broker says that the group has settled all of the partition: its lag is 0.")
	} else if g != nil && g.Started {
		text := fmt.Sprintf("The broker has stored %d as the group's start offset", g.Start)
		if g.Lag != nil {
			text += fmt.Sprintf(", and a lag of %d", *g.Lag)
		}
		sentences = append(sentences, text+".")
	}

	if s := u.Oldest; s != nil {
		through := ""
		if len(u.Log.Proxies()) > 1 {
			through = " through " + english.Named("proxy", coverage.ProxyOf(s.Last.To.Origin()))
		}
		sentences = append(sentences,
			fmt.Sprintf("The oldest unsettled offset is %d (%s). %s received it at %s%s.", s.Record.Offset, Headline(s),
				clientSubject(s.Last.To), formatLocalTime(s.Last.Began()), through))
	}
	return sentences
}

// describePossibleSkipCauses names the ways in which a group gets beyond a record without an event about it.
func describePossibleSkipCauses(u *story.Undelivered) []string {
	unseen := "a consumer received the record without a proxy whose log is included"
	if len(u.Gaps) > 0 {
		unseen = "its audit events are missing from the log; " + unseen
	}

	if p := u.Progress; p.Started() && p.Lowest.Offset < u.Record.Offset {
		text := "Possible causes: the group's offsets were reset; " + unseen
		if u.Source == nil || u.Source.Content == story.ContentUnknown {
			text += "; the offset has a transaction marker or an aborted record"
		}
		return []string{text + "."}
	}

	text := "Possible causes: the group began after this record; its offsets were reset; " + unseen
	if len(u.Log.Streams) > 0 {
		begin := u.Log.Streams[0].From
		for _, s := range u.Log.Streams {
			if s.From.Before(begin) {
				begin = s.From
			}
		}
		text += "; the record was delivered before " + formatLocalTime(begin) + ", when the log begins"
	}

	return append([]string{text + "."}, describeAutoOffsetReset(u)...)
}

func describeAutoOffsetReset(u *story.Undelivered) []string {
	switch {
	case u.Group == nil || u.Group.OffsetReset == "":
		return []string{"By default, a new group begins at the end of a partition (share.auto.offset.reset)."}
	case u.Group.OffsetReset == "earliest":
		return nil
	}
	return []string{"The group has share.auto.offset.reset=" + term.Visible(u.Group.OffsetReset) +
		", so it skips older records when it first reads a partition."}
}
