package report

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// excludeGroupsNotInLog returns the groups that the text report is about, and remembers the rest. On a shared
// cluster, those belong to other teams. inReport has the groups with events in the report's period. The index also
// knows the groups that stopped before it. Without that evidence, no group is left out.
func (o *options) excludeGroupsNotInLog(cmd *cobra.Command, listed, inReport []string) []string {
	wantsAllGroups := o.all || o.topic != "" || o.records != "" || o.format == cli.FormatJSON
	if !o.inTopic || wantsAllGroups {
		return listed
	}
	if o.indexedGroups == nil {
		o.indexedGroups = o.readIndexedGroups(cmd, listed)
	}

	o.otherGroups = nil
	var own []string
	for _, group := range listed {
		if slices.Contains(o.indexedGroups, group) || slices.Contains(inReport, group) {
			own = append(own, group)
		} else {
			o.otherGroups = append(o.otherGroups, group)
		}
	}
	return own
}

func (o *options) readIndexedGroups(cmd *cobra.Command, listed []string) []string {
	topic, _, err := o.from.Open(cmd)
	if err != nil { // reading the log reports it
		return listed
	}
	defer topic.Close()
	indexed, err := topic.LoggedGroups(cli.ContextOf(cmd), listed)
	if err != nil || len(indexed) == 0 {
		return listed
	}
	return indexed
}

// otherGroupsLine sums up the groups that were left out, or is empty.
func (o *options) otherGroupsLine(inReport []string) string {
	const named = 3
	others := slices.DeleteFunc(slices.Sorted(slices.Values(o.otherGroups)), func(group string) bool {
		return slices.Contains(inReport, group)
	})
	if len(others) == 0 {
		return ""
	}

	return fmt.Sprintf("Not checked: %s not found in this audit log (%s). Add --all or --group NAME.",
		english.GroupedCount(int64(len(others)), "share group"), english.QuotedList(others, named))
}
