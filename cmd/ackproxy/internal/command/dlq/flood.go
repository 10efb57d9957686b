package dlq

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// warnOfReplayBacklog follows a dry run. The records are replayed as a backlog, of which a member gets up to 500 at
// once.
func warnOfReplayBacklog(cmd *cobra.Command, r redrive.Result) {
	if !r.DryRun || r.Redriven < 2 {
		return
	}

	var groups []string
	for _, name := range r.ShareGroups {
		if ruleedit.CheckName(name) == nil { // the name in a dead letter must not become a wildcard
			groups = append(groups, strconv.Quote(name))
		}
	}

	lasts := min(time.Hour+time.Duration(r.Redriven)*time.Second, 24*time.Hour)
	now := time.Now().UTC()

	cmd.PrintErrf("warning: these %d records are replayed as a backlog. If a batch of them outlasts the lock, its records run twice.\n",
		r.Redriven)
	cmd.PrintErrln("First add this rule, and keep it until the backlog is gone. For bulk work, write max_records: N in place of fit_lock: true.")
	cmd.PrintErrln(findings.SmallBatchCaveat)

	if !suggest.ViaKubectl() {
		cmd.PrintErrln("The proxies need a rules file. Unless they run on this machine, add --configmap NAMESPACE/NAME or --rules FILE.")
	}
	if groups == nil {
		cmd.PrintErrln("Replace GROUP with the share groups that read these records.")
		groups = []string{"GROUP"}
	}

	rule := fmt.Sprintf("{name: redrive-%s, match: {group: [%s], type: fetch}, do: {fit_lock: true}, until: %s}",
		now.Format("20060102-150405"), strings.Join(groups, ", "), now.Add(lasts).Format(time.RFC3339))
	words := []string{"rules", "add", rule}
	if len(groups) > 1 { // some may be stopped, or use other proxies
		words = append(words, "--force")
	}

	cmd.PrintErrln("  " + suggest.Command(words...))
	cmd.PrintErrln("Then run the redrive without --dry-run.")
}
