// Command dlq runs the built-in policy dlq as a plugin. The flag -state names the directory for its spool, which no
// other process may use. Without the flag, on_failure must not contain spool.
package main

import (
	"context"
	"flag"
	"os"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// plugin is the policy with the reports that it needs from the proxy.
type plugin struct{ *dlq.Policy }

// Interests asks for lapses, which can need dead letters, and for deliveries, which show how high a limit is.
func (plugin) Interests() sdk.Interests { return sdk.Interests{Deliveries: true, Lapses: true} }

func main() {
	state := flag.String("state", "", "the `DIRECTORY` of the spool")
	flag.Parse()

	// The proxy reads the format of hclog.
	zerolog.LevelFieldName = "@level"
	zerolog.MessageFieldName = "@message"
	log := zerolog.New(os.Stderr)

	sdk.Serve(func(config []byte) (policy.Policy, error) {
		p, err := dlq.New(context.Background(), "dlq", config, dlq.Deps{StateDir: *state, Log: &log, Deliveries: true})
		if err != nil {
			return nil, err
		}
		return plugin{p}, nil
	})
}
