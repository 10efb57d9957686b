package report

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// secondLookDelay leaves a margin, because a log ends a moment before it is read.
const secondLookDelay = ledger.NewMemberDelay + 5*time.Second

// waitIfMemberMayBypass reports whether the log should be read again. Only time tells a member that bypasses the
// proxies from one that has just joined.
func (o *options) waitIfMemberMayBypass(cmd *cobra.Command, log *analysis) (hasWaited bool) {
	canReadAgain := o.inTopic || (len(o.in.Files) > 0 && !slices.ContainsFunc(o.in.Files, isStdinOrPipe))
	if !canReadAgain || !log.MayHaveBypass(log.external) {
		return false
	}

	cmd.PrintErrf("The brokers list a member that is in no log. Waiting %v, in case it has just joined.\n", secondLookDelay)
	return contexts.Sleep(cli.ContextOf(cmd), secondLookDelay) == nil
}
