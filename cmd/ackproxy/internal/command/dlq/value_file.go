package dlq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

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

// newValueEditor returns a function for Options.EditValue.
func newValueEditor(ctx context.Context, decoder *serde.Decoder, text []byte) func([]byte) ([]byte, error) {
	return func(original []byte) ([]byte, error) {
		edited, err := decoder.Edit(ctx, original, text)
		if err == nil && bytes.Equal(edited, original) {
			return nil, errors.New("the file has the dead letter's own value (save your correction, or leave the flag out)")
		}
		return edited, err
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
