package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

// OutputFormat is the value of -o. It implements pflag.Value.
type OutputFormat string

const (
	FormatText OutputFormat = "text"
	FormatJSON OutputFormat = "json"
)

// String returns the format, as in the flag -o.
func (f *OutputFormat) String() string { return string(*f) }

// Type returns the placeholder for the value in the help.
func (f *OutputFormat) Type() string { return "text|json" }

// Set parses the value of -o.
func (f *OutputFormat) Set(s string) error {
	if v := OutputFormat(s); v == FormatText || v == FormatJSON {
		*f = v
		return nil
	}
	return fmt.Errorf("write text or json")
}

// Flag adds -o to a command.
func (f *OutputFormat) Flag(cmd *cobra.Command) {
	*f = FormatText
	cmd.Flags().VarP(f, "output", "o", "output format")
}

// WriteJSON writes v as one line of JSON. An error ends the command with StatusNo.
func WriteJSON(w io.Writer, v any) error {
	if err := term.WriteJSON(w, v); err != nil {
		return Failed(err)
	}
	return nil
}
