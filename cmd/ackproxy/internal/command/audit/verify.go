package audit

import (
	"crypto/ed25519"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
)

const verifyHelp = `Check that no event of an audit log was lost, changed, removed or inserted, and name the first bad
place. Name all files of the log, in any order. They may be compressed. FILE can be - for standard
input.

` + cli.FromHelp + `

` + periodHelp + `

Without --key, verify finds accidents and careless edits: whoever can write the log can also compute
new digests. With --key, each digest must be signed by one of these keys (audit.digest.key_file).

Anything that cannot be verified is reported as a doubt: expired events, events without a digest,
events that a proxy dropped, a proxy that fell silent, other text. With --strict, a doubt fails the
check.

Exit codes:
  0  no problem was found
  1  the log has a problem, or could not be read; with --strict, also if there is a doubt
  2  the command line is wrong`

type verifyOptions struct {
	inputFlags
	keys   []string
	strict bool
	format cli.OutputFormat
}

func newVerifyCmd() *cobra.Command {
	o := &verifyOptions{}
	cmd := &cobra.Command{
		Use:   "verify [FILE...]",
		Short: "Check that an audit log is complete and unchanged",
		Long:  verifyHelp,
		Example: `  ackproxy audit verify /var/log/ackproxy/audit.jsonl*
  ackproxy audit verify --from kafka://localhost:9092/ackproxy.audit --key audit.pub --since 24h`,
		RunE: o.run,
	}

	o.addFlags(cmd)
	cmd.Flags().StringArrayVar(&o.keys, "key", nil, "PEM `FILE` with Ed25519 public keys; may be repeated")
	cmd.Flags().BoolVar(&o.strict, "strict", false, "fail unless every event is verified and there is no doubt")
	o.format.Flag(cmd)
	return cmd
}

func (o *verifyOptions) run(cmd *cobra.Command, files []string) error {
	var keys []ed25519.PublicKey
	for _, file := range o.keys {
		more, err := auditdigest.ReadPublicKeys(file)
		if err != nil {
			return cli.UsageErrorf("--key: %w", err)
		}
		keys = append(keys, more...)
	}

	log, err := o.openLog(cmd, files, 1)
	if err != nil {
		return err
	}
	defer log.close()
	defer lowerGCPercent()()

	_, result, err := log.verify(cmd, keys)
	if err != nil {
		return err
	}

	log.stopProgress()
	result.setVerdict(o.strict)
	if o.format == cli.FormatJSON {
		err = cli.WriteJSON(cmd.OutOrStdout(), result)
	} else {
		result.print(cmd.OutOrStdout())
	}
	if err == nil && !result.OK {
		return &cli.ExitError{Status: cli.StatusNo}
	}

	return err
}
