package dlq

import (
	"encoding/csv"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

const ignoreGroupsName = "ignore-groups"

// ignoreGroupsFlag is a switch that can also name groups. Alone, it stands for all groups.
type ignoreGroupsFlag struct {
	all   *bool
	names *[]string
}

func addIgnoreGroupsFlag(cmd *cobra.Command, all *bool, names *[]string, usage string) {
	usage += "; --ignore-groups=GROUP,GROUP ignores only these groups"
	cmd.Flags().VarPF(ignoreGroupsFlag{all: all, names: names}, ignoreGroupsName, "", usage).NoOptDefVal = "true"
}

// Type implements pflag.Value. It makes the help show a switch.
func (ignoreGroupsFlag) Type() string { return "bool" }

// Set implements pflag.Value. Only "true" and "false" are Booleans, since "t" or "1" can be a group, and must not
// switch off the check for all others.
func (f ignoreGroupsFlag) Set(value string) error {
	if value == "true" || value == "false" {
		*f.all = value == "true"
		return nil
	}

	reader := csv.NewReader(strings.NewReader(value))
	reader.TrimLeadingSpace = true
	lines, err := reader.ReadAll()
	if err != nil || len(lines) != 1 || slices.Contains(lines[0], "") {
		return errors.New(`write GROUP,GROUP, with "double quotes" around a name that has a comma`)
	}
	*f.names = append(*f.names, lines[0]...)
	return nil
}

// String implements pflag.Value. Set reads the result.
func (f ignoreGroupsFlag) String() string {
	if *f.all || len(*f.names) == 0 {
		return strconv.FormatBool(*f.all)
	}

	fields := slices.Clone(*f.names)
	for i, name := range fields {
		if name == "true" || name == "false" || strings.ContainsAny(name, ", \"") {
			fields[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return strings.Join(fields, ",")
}

// givenIgnoreGroups returns the flag as the user has given it, for a suggested command.
func givenIgnoreGroups(cmd *cobra.Command) []string {
	switch value := cmd.Flags().Lookup(ignoreGroupsName).Value.String(); value {
	case "false":
		return nil
	case "true":
		return []string{"--" + ignoreGroupsName}
	default:
		return []string{"--" + ignoreGroupsName + "=" + value}
	}
}
