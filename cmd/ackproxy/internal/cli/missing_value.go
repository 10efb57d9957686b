package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// checkMissingValues refuses a flag that would take the next flag as its value. Otherwise, "--afresh --dry-run" would
// not be a dry run.
func checkMissingValues(root *cobra.Command, args []string) error {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.DisableFlagParsing {
		return nil // cobra reports the error
	}

	for i := 0; i+1 < len(args) && args[i] != "--"; i++ {
		flag := findFlag(cmd, args[i])
		if flag == nil || flag.NoOptDefVal != "" {
			continue
		}

		i++
		if next, _, _ := strings.Cut(args[i], "="); strings.HasPrefix(next, "--") && findFlag(cmd, next) != nil {
			return fmt.Errorf("%s needs a value, but the flag %s follows it (write --%s=VALUE)", args[i-1], next, flag.Name)
		}
	}
	return nil
}

// findFlag returns the flag that an argument names without a value, or nil.
func findFlag(cmd *cobra.Command, arg string) *pflag.Flag {
	if name, isLong := strings.CutPrefix(arg, "--"); isLong {
		return cmd.Flag(name)
	}
	if len(arg) == 2 && arg[0] == '-' {
		return cmd.Flags().ShorthandLookup(arg[1:])
	}
	return nil
}
