// Package audit is the command "ackproxy audit".
package audit

import (
	"crypto/ed25519"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/auditdigest"
	"github.com/ackproxy/ackproxy/internal/auditlog/verify"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "audit",
		Short:   "Verify audit logs",
		Long:    "Work with stored audit logs.",
		Example: "  ackproxy audit verify audit.jsonl*",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newVerify())
	return cmd
}

const verifyHelp = `Check that no line of an audit log was changed, removed or inserted, and name the first bad place.
Name all files of the log, in any order. They may be compressed. FILE can be - for standard input.

` + cli.FromHelp + `

Without --key, verify finds accidents and careless edits: whoever can write the log can also compute
new digests. With --key, each digest must be signed by one of these keys (audit.digest.key_file).

Some lines cannot be verified, and are counted: the newest ones, the oldest ones after expiry, and
those of releases without digests. With --strict they fail the check, and so does any other text.

Exit status:
  0  no problem was found
  1  the log has a problem, or could not be read
  2  the command line is wrong`

type options struct {
	from   *cli.From
	keys   []string
	since  cli.Since
	strict bool
	format cli.OutputFormat
}

func newVerify() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "verify [FILE...]",
		Short: "Check that an audit log is complete and unchanged",
		Long:  verifyHelp,
		Example: `  ackproxy audit verify /var/log/ackproxy/audit.jsonl*
  ackproxy audit verify --from kafka://localhost:9092/ackproxy.audit --key audit.pub --since 24h`,
		RunE: o.run,
	}
	o.from = cli.AddFromFlags(cmd)
	cmd.Flags().StringArrayVar(&o.keys, "key", nil, "PEM `FILE` with Ed25519 public keys; may be repeated")
	cmd.Flags().Var(&o.since, "since", "with --from: check only the lines from this age or time on")
	cmd.Flags().BoolVar(&o.strict, "strict", false, "fail unless every line is verified")
	o.format.Flag(cmd)
	return cmd
}

func (o *options) run(cmd *cobra.Command, files []string) error {
	var keys []ed25519.PublicKey
	for _, file := range o.keys {
		more, err := auditdigest.ReadPublicKeys(file)
		if err != nil {
			return cli.Misused("--key: %w", err)
		}
		keys = append(keys, more...)
	}
	v, in, complete := verify.New(keys), cli.LogInput{Files: files}, time.Time{}
	topic, err := o.from.Given(cmd, in)
	switch {
	case err != nil:
	case topic:
		complete, err = o.readTopic(cmd, v)
	case cmd.Flags().Changed("since"):
		err = cli.Misused("--since needs --from (for files, name only the newer ones)")
	case in.Stdin(cmd):
		err = readFiles(cmd, v, []string{"-"})
	case len(files) == 0:
		err = cli.Misused("name the files of the log, or its topic with --from")
	default:
		err = readFiles(cmd, v, files)
	}
	if err != nil {
		return err
	}
	return o.print(cmd.OutOrStdout(), v.Finish(complete))
}
