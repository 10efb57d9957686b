package dlq

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// unpacedGroups has the groups that cannot set a redrive's pace, and that the user has not heard of yet. They get the
// records as a backlog, of which a member takes up to 500 at once.
type unpacedGroups struct {
	causes  map[string]string
	records int64
}

var unpacedPhrases = map[string]string{
	"stopped":    "has no running consumer of the topic",
	"paused":     "is paused",
	"behind":     "is paused or far behind",
	"unreadable": "cannot be observed (that needs Describe on the group and on all its topics)",
}

func (u *unpacedGroups) add(causes map[string]string, records int64) {
	maps.Copy(u.causes, causes)
	u.records = max(u.records, records)
}

func (u *unpacedGroups) printAdvice(cmd *cobra.Command, isPreview bool) {
	defer clear(u.causes)
	if len(u.causes) == 0 || u.records < 2 {
		return
	}

	var facts, groups []string
	for _, name := range slices.Sorted(maps.Keys(u.causes)) {
		facts = append(facts, english.Named("group", name)+" "+unpacedPhrases[u.causes[name]])
		if ruleedit.CheckName(name) == nil { // the name in a dead letter must not become a wildcard
			groups = append(groups, strconv.Quote(name))
		}
	}

	verb, when := "are", "now"
	if isPreview {
		verb, when = "would be", "before you replay"
	}
	cmd.PrintErrf("warning: %s, so the records %s sent all at once.\n", term.Visible(strings.Join(facts, ", and ")), verb)
	cmd.PrintErrln("One consumer may get them in one batch. If it needs longer than the lock duration, Kafka delivers them again.")
	cmd.PrintErrf("To prevent that, limit the batch size with this command %s. The limit ends by itself.\n", when)
	cmd.PrintErrln("  " + suggestFitLock(groups, u.records))

	if groups == nil {
		cmd.PrintErrln("Replace GROUP with the share groups that read these records.")
	}
	if !suggest.ViaKubectl() {
		cmd.PrintErrln(`If the proxies run on other machines, add --configmap NAMESPACE/NAME or --rules FILE to "rules add".`)
	}
	cmd.PrintErrln("If your consumers process a whole batch in one step, replace fit_lock: true with max_records: N, " +
		"where N is a batch size that they finish in time.")
	cmd.PrintErrln(findings.SmallBatchCaveat)
}

// suggestFitLock has --force, because a stopped group is not known to any proxy.
func suggestFitLock(quotedGroups []string, records int64) string {
	lasts := min(time.Hour+time.Duration(records)*time.Second, 24*time.Hour)
	now := time.Now().UTC()
	rule := fmt.Sprintf("{name: redrive-%s, match: {group: [%s], type: fetch}, do: {fit_lock: true}, until: %s}",
		now.Format("20060102-150405"), cmp.Or(strings.Join(quotedGroups, ", "), "GROUP"), now.Add(lasts).Format(time.RFC3339))
	return suggest.Command("rules", "add", rule, "--force")
}
