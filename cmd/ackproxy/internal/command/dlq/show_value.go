package dlq

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// addValueOnlyFlag adds --value-only. With it, the inspection only chooses a dead letter, whose value is printed last.
func (i *inspection) addValueOnlyFlag() {
	isValueOnly := i.cmd.Flags().Bool("value-only", false, "print only the whole value of exactly one dead letter")

	inspect := i.cmd.RunE
	i.cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*isValueOnly {
			return inspect(cmd, args)
		}
		if i.format == cli.FormatJSON || cmd.Flags().Changed("limit") {
			return cli.UsageErrorf("--value-only cannot be used together with -o json or --limit")
		}

		i.payloads.onlyValue = &valueChoice{}
		readErr := inspect(cmd, args)
		if readErr != nil && (!errors.Is(readErr, errUnchecked) || i.payloads.onlyValue.matched == 0) {
			return readErr
		}
		if err := i.printOnlyValue(); err != nil {
			return cli.Failed(err)
		}
		return readErr
	}
}

// valueChoice finds the only matching dead letter, or else the only open one, which is the one that a redrive takes.
type valueChoice struct {
	matched, open int
	letter        redrive.Letter
	value         []byte
}

// add reports whether the choice has become impossible.
func (c *valueChoice) add(l *redrive.Letter, record *kgo.Record) (isAmbiguous bool) {
	c.matched++
	if l.IsOpen() {
		c.open++
	}

	if c.matched == 1 || l.IsOpen() {
		c.letter = *l
		c.value = bytes.Clone(record.Value)
	}
	return c.open > 1
}

func (i *inspection) printOnlyValue() error {
	choice := i.payloads.onlyValue
	switch {
	case choice.matched == 0:
		return errors.New(i.describeNoDeadLetters())
	case choice.matched > 1 && choice.open != 1:
		return errors.New("several dead letters match, and --value-only prints one " +
			"(choose it with --filter, for example by group, partition and offset)")
	}

	location := formatDeadLetterLocation(&choice.letter)
	decoded := i.payloads.decoder.Decode(cli.ContextOf(i.cmd), choice.value)
	switch {
	case decoded.Format == serde.FormatNull:
		return fmt.Errorf("the dead letter at %s has no value", location)
	case decoded.Err != nil:
		return fmt.Errorf("the value of the dead letter at %s could not be decoded: %s",
			location, term.Visible(decoded.Err.Error()))
	}

	if choice.matched > 1 {
		i.cmd.PrintErrf("%d dead letters match. This is the value of the open one, at %s.\n", choice.matched, location)
	}
	if err := decoded.CheckEditable(); err != nil {
		newWarningPrinter(i.cmd)(err.Error())
	}

	out := i.cmd.OutOrStdout()
	_, err := io.WriteString(out, formatWholeValue(decoded, term.IsTerminal(out)))
	return err
}

// formatWholeValue changes text only for a terminal, because a file must have the exact characters.
func formatWholeValue(decoded serde.Decoded, isTerminal bool) string {
	text := string(decoded.Indented())
	switch {
	case decoded.IsJSON():
		text = escapeInvisible(text)
	case isTerminal:
		lines := strings.Split(text, "\n")
		for n, line := range lines {
			lines[n] = term.Visible(line)
		}
		text = strings.Join(lines, "\n")
	}

	return strings.TrimSuffix(text, "\n") + "\n"
}
