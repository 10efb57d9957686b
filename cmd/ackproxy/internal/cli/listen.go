package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// AddListenFlags gives a command without a configuration the flags of run that say where clients connect. address and
// brokerPorts are the defaults of --listen and --broker-ports.
func AddListenFlags(cmd *cobra.Command, address, brokerPorts string) {
	defaults := map[string]string{"listen": address, "broker-ports": brokerPorts}
	for _, f := range settingFlags {
		if strings.HasPrefix(f.path, "listen.") {
			cmd.Flags().Var(&textValue{text: defaults[f.name], kind: f.value}, f.name, f.usage)
		}
	}
}

// Listen returns the settings of those flags, with the checks and warnings of run. It ignores the environment.
func Listen(cmd *cobra.Command) (config.Listen, error) {
	// The defaults of these two would forbid their ports to the listeners.
	flags := []config.Flag{
		{Name: "--admin", Path: "admin.listen", Value: "none"},
		{Name: "--upstream", Path: "upstream.bootstrap", Value: "unused.invalid:1"},
	}
	for _, f := range settingFlags {
		if !strings.HasPrefix(f.path, "listen.") {
			continue
		}
		if flag := cmd.Flags().Lookup(f.name); flag.Changed || flag.DefValue != "" {
			flags = append(flags, config.Flag{Name: "--" + f.name, Path: f.path, Value: flag.Value.String()})
		}
	}

	c, report := config.Load(config.Sources{Flags: flags})
	if len(report.Problems) > 0 {
		return config.Listen{}, UsageErrorf("%s", report.Problems[0])
	}

	asFlags := strings.NewReplacer("listen.advertise", "--advertise", "listen.bootstrap", "--listen")
	for _, w := range report.Warnings {
		cmd.PrintErrln("warning: " + asFlags.Replace(w.String()))
	}
	return c.Listen, nil
}
