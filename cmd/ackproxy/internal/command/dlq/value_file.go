package dlq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// readValueFile leaves the line ends, which may be a part of the value.
func readValueFile(name string, stdin io.Reader) (text []byte, err error) {
	if name == "-" {
		text, err = files.ReadAll(stdin)
	} else {
		text, err = files.Read(name)
	}
	if err != nil {
		return nil, cli.UsageErrorf("--value-file: %w", err)
	}

	text, _ = files.Decode(text)
	if len(bytes.TrimSpace(text)) == 0 { // as a failed "dlq show > FILE" leaves it
		return nil, cli.UsageErrorf(`--value-file: the file is empty ("dlq show --value-only" prints the value to correct)`)
	}
	return text, nil
}

// valueEdit is the correction in the file of --value-file.
type valueEdit struct {
	decoder *serde.Decoder
	text    []byte

	before, after []string // the lines of the value, once apply has succeeded
}

// apply is for Options.EditValue.
func (e *valueEdit) apply(ctx context.Context, original []byte) ([]byte, error) {
	edited, err := e.decoder.Edit(ctx, original, e.text)
	if err != nil {
		return nil, err
	}
	if bytes.Equal(edited, original) {
		return nil, errors.New("the file has the dead letter's own value (save your correction, or leave the flag out)")
	}

	e.before = strings.Split(string(e.decoder.Decode(ctx, original).Indented()), "\n")
	e.after = strings.Split(string(e.decoder.Decode(ctx, edited).Indented()), "\n")
	return edited, nil
}

// printChanges shows whether the file belongs to this dead letter, and has only the intended changes.
func (e *valueEdit) printChanges(out io.Writer) {
	fmt.Fprintln(out, "The dead letter keeps its value. In the copy, these lines change:")
	printLinesOnlyIn(out, "-", e.before, e.after)
	printLinesOnlyIn(out, "+", e.after, e.before)
}

func printLinesOnlyIn(out io.Writer, sign string, lines, otherLines []string) {
	const maxLines = 20
	unmatched := map[string]int{}
	for _, line := range otherLines {
		unmatched[line]++
	}

	changed := 0
	for _, line := range lines {
		unmatched[line]--
		if unmatched[line] >= 0 {
			continue
		}
		changed++
		if changed <= maxLines {
			shown, remark := cutForPrinting([]byte(line))
			fmt.Fprintf(out, "  %s %s%s\n", sign, escapeInvisible(strings.TrimSpace(string(shown))), remark)
		}
	}
	if changed > maxLines {
		fmt.Fprintf(out, "  %s and %d more\n", sign, changed-maxLines)
	}
}

// explainEditError returns nil for an error that is not about --value-file.
func explainEditError(err error) error {
	if notOne, isNotOne := errors.AsType[*redrive.NotOneRecordError](err); isNotOne && notOne.Records == 0 {
		return cli.Failed(errors.New(`the corrected value was not sent, because no selected dead letter is open ` +
			`("dlq show" with the same filters says what has become of it)`))
	} else if isNotOne {
		return cli.UsageErrorf("--value-file: %w (add --filter partition=N --filter offset=N)", err)
	}

	if _, isRefused := errors.AsType[*redrive.EditError](err); isRefused {
		return cli.UsageErrorf("--value-file: %s", term.Visible(fmt.Sprint(err)))
	}
	return nil
}
