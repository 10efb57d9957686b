package demo

import (
	"cmp"
	"context"
	"fmt"
	"net"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/dlqui"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// letterPage is the page of "ackproxy dlq ui", for the dead letters of the demo.
type letterPage struct {
	listener net.Listener
	access   dlqui.Access
}

// listenAndAnnounceLetterPage binds the port of the page, and prints its link. The caller must close the listener.
func listenAndAnnounceLetterPage(cmd *cobra.Command, o *Options) (*letterPage, error) {
	listener, err := o.Ports.Listen()
	if err != nil {
		return nil, fmt.Errorf("the page for dead letters: %w", err)
	}

	user := cmp.Or(cli.LookUpUser(cli.ContextOf(cmd), nil), "demo") // the user of a container may have no name
	page := &letterPage{listener: listener, access: dlqui.Access{Secret: dlqui.NewSecret(), User: user, AllowsEdit: true}}
	cmd.PrintErrln("Dead letters: " + page.link())
	return page, nil
}

func (p *letterPage) link() string { return p.access.Link(p.listener.Addr()) }

// serveLetterPage ends when stop is closed, so that no replay adds records while the demo settles the last ones.
func (d *demo) serveLetterPage(ctx context.Context, stop <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()

	client := []kgo.Opt{kgo.SeedBrokers(d.env.cluster.ListenAddrs()...), kgo.ClientID("demo-letter-page")}
	if d.TLS {
		client = append(client, kgo.DialTLSConfig(d.env.certs.clients))
	}
	isDLQTopic := func(topic string) bool { return topic == dlqTopic }
	err := dlqui.Serve(ctx, d.letterPage.listener, dlqui.Options{
		Index:  redrive.LetterIndexOptions{Client: client, IsDLQTopic: isDLQTopic},
		Access: d.letterPage.access,
		Replay: redrive.Options{IsDLQTopic: isDLQTopic},
		Log:    zerolog.Nop(), // the page shows its own problems
	})
	if err != nil {
		d.notes.add("the page for dead letters: " + err.Error())
	}
}
