package audit

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/verify"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

const exportHelp = `Write the events of an audit log to standard output, byte for byte, without duplicates, and in
sequence order. The result is an audit file: audit verify, explain and SQL read it. Name all files of
the log, in any order. They may be compressed. FILE can be - for standard input.

` + cli.FromHelp + `

` + periodHelp + `
The export also includes the events outside the period that its digests cover: about a minute at each
end.

Export checks the log as audit verify does without keys, and says on standard error what it has found.
It copies a log with problems too.

Exit codes:
  0  the events were written
  1  the log could not be read in full, has no events for the period, or the output could not be written
  2  the command line is wrong`

func newExportCmd() *cobra.Command {
	in := &inputFlags{}
	cmd := &cobra.Command{
		Use:   "export [FILE...]",
		Short: "Copy an audit log, or a period of it, so that the copy can be verified",
		Long:  exportHelp,
		Example: `  ackproxy audit export --from kafka://localhost:9092/ackproxy.audit --since 24h > day.jsonl
  ackproxy audit export /var/log/ackproxy/audit.jsonl* --since 24h | zstd > day.jsonl.zst`,
		RunE: func(cmd *cobra.Command, files []string) error { return runExport(cmd, in, files) },
	}
	in.addFlags(cmd)
	return cmd
}

func runExport(cmd *cobra.Command, in *inputFlags, files []string) error {
	log, err := in.openLog(cmd, files, 2)
	if err != nil {
		return err
	}
	defer log.close()
	defer lowerGCPercent()()

	verifier, result, err := log.verify(cmd, nil)
	if err != nil {
		return err
	}

	lines, err := verifier.Export(cli.ContextOf(cmd), log.source, cmd.OutOrStdout())
	if err != nil {
		return cli.ReadFailed(err)
	}

	log.stopProgress()
	result.setVerdict(false)
	result.printFindings(cmd.ErrOrStderr())

	if topic, ok := log.source.(*verify.Topic); ok && topic.Offline() != "" {
		return cli.Failed(
			fmt.Errorf("the export is incomplete, with %s: %s", english.Count(lines, "line"), topic.Offline()))
	}
	if files, ok := log.source.(*verify.Files); ok && files.Damaged() {
		return cli.Failed(
			fmt.Errorf("the export is incomplete, with %s: a file is damaged", english.Count(lines, "line")))
	}
	if lines == 0 {
		return cli.Failed(errors.New("nothing was exported: the input has no audit events" + result.periodText()))
	}

	fmt.Fprintf(cmd.ErrOrStderr(), "exported %s; check of the log, without keys: %s\n",
		english.Count(lines, "line"), result.Verdict)
	return nil
}
