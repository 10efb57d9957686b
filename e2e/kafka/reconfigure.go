package kafka

import (
	"context"
	"os"
	"strings"
)

// Reconfigure restarts the node with further settings, each as key=value.
func (n *Node) Reconfigure(ctx context.Context, settings ...string) error {
	text, err := os.ReadFile(n.properties())
	if err != nil {
		return err
	}
	if err := os.WriteFile(n.properties(), append(text, "\n"+strings.Join(settings, "\n")...), 0o600); err != nil {
		return err
	}
	return n.Restart(ctx)
}
