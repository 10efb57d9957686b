// Package plugins is the command "ackproxy plugins", which lists policies and tests plugins. Start with trial.
package plugins

import (
	"cmp"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plugins",
		Short: "List the configured policies and test plugins",
		Long:  `List the configured policies, and test plugins. A plugin is a policy that runs as its own process.`,
		Example: `  ackproxy plugins list -c ackproxy.yaml
  ackproxy plugins check --path /opt/mine --sha256 $(sha256sum /opt/mine | cut -c-64)`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newPluginsListCmd(), newPluginsCheckCmd(), newServeCmd())
	return cmd
}

// listedPolicy is one line of "plugins list".
type listedPolicy struct {
	Name    string `json:"name"`
	Kind    string `json:"kind"` // "builtin" or "plugin"
	Builtin string `json:"builtin,omitempty"`
	Stock   string `json:"stock,omitempty"`
	Path    string `json:"path,omitempty"`
	SHA256  string `json:"sha256,omitempty"`
	// the program and its files match their checksums, and no other user can write to them
	ChecksumOK bool     `json:"checksum_ok"`
	OnFailure  string   `json:"on_failure"`
	Timeout    string   `json:"timeout"` // empty: the policy declares it
	Problems   []string `json:"problems"`
}

func newPluginsListCmd() *cobra.Command {
	var format cli.OutputFormat
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the configured policies",
		Long: `List the configured policies in the order in which they decide, and check that the files of each
plugin match their checksums. No plugin is started.

Exit codes:
  0  all is well
  1  the files of a plugin do not match the configuration
  2  the configuration is wrong`,
		Example: "  ackproxy plugins list -c ackproxy.yaml -o json",
		Args:    cobra.NoArgs,
	}

	file := cli.AddConfigFlag(cmd)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := loadPolicies(cmd, *file, true)
		if err != nil {
			return err
		}

		all, ok := listPolicies(c)
		if err := printPolicyList(cmd, format, all); err != nil {
			return err
		}
		if !ok {
			return &cli.ExitError{Status: cli.StatusNo}
		}
		return nil
	}
	return cmd
}

// loadPolicies reads the configuration and refuses the same errors as "ackproxy run". With skipPluginFiles, it ignores
// problems with the files of plugins, because the caller checks them.
func loadPolicies(cmd *cobra.Command, file string, skipPluginFiles bool) (config.Config, error) {
	s, err := cli.Sources(cmd, file, app.Builtins())
	if err != nil {
		return config.Config{}, err
	}

	c, report := config.Load(s)
	refused := false
	for _, p := range report.Problems {
		if skipPluginFiles && cli.PluginFileKeys.MatchString(p.Key) {
			continue
		}
		refused = true
		fmt.Fprintln(cmd.ErrOrStderr(), p)
	}

	if refused {
		return c, &cli.ExitError{Status: cli.StatusUsage}
	}
	return c, nil
}

func listPolicies(c config.Config) (all []listedPolicy, ok bool) {
	ok = true
	for _, p := range c.PoliciesInOrder() {
		l := listedPolicy{
			Name:       p.Name,
			Kind:       "plugin",
			Builtin:    p.Builtin,
			Stock:      p.Plugin.Stock,
			Path:       p.Plugin.Path,
			SHA256:     p.Plugin.SHA256,
			ChecksumOK: true,
			Problems:   []string{},
		}

		ours, known := app.Builtins()[p.Origin()]
		if p.Builtin != "" {
			l.Kind = "builtin"
		} else {
			spec := c.PluginSpec(p, "")
			for _, m := range spec.Check() {
				l.Problems = append(l.Problems, m.Error())
			}
			l.ChecksumOK = len(l.Problems) == 0
			ok = ok && l.ChecksumOK
		}

		if !known || ours.Decides {
			l.OnFailure = string(app.ExpectedOnFailure(c.State.Dir, p))
		}
		if p.Timeout != 0 {
			l.Timeout = p.Timeout.String()
		}
		all = append(all, l)
	}

	return all, ok
}

func printPolicyList(cmd *cobra.Command, format cli.OutputFormat, all []listedPolicy) error {
	out := cmd.OutOrStdout()
	if format == cli.FormatJSON {
		for _, l := range all {
			if err := cli.WriteJSON(out, l); err != nil {
				return err
			}
		}
		return nil
	}

	if len(all) == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "no policy is configured")
		return nil
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tKIND\tPROGRAM\tCHECKSUM\tON FAILURE\tTIMEOUT")
	for _, l := range all {
		checksum := "ok"
		switch {
		case l.Path == "":
			checksum = "-"
		case !l.ChecksumOK:
			checksum = "no"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", l.Name, l.Kind, cmp.Or(l.Path, l.Builtin, l.Stock), checksum,
			cmp.Or(l.OnFailure, "-"), cmp.Or(l.Timeout, "-"))
	}

	if err := w.Flush(); err != nil {
		return cli.Failed(err)
	}

	for _, l := range all {
		for _, p := range l.Problems {
			fmt.Fprintf(out, "%s: %s\n", l.Name, p)
		}
	}
	return nil
}
