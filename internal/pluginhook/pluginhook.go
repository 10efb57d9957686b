// Package pluginhook lets the proxy take part in the life of a stock plugin's process. It is internal because both ends
// are the same program: nothing here belongs to the plugin protocol.
package pluginhook

import (
	"context"
	"os"
)

// Hooks are called by the plugin host, one at a time.
type Hooks interface {
	// Starting returns files that the next process inherits, from descriptor 3 on. The host closes them.
	Starting() ([]*os.File, error)
	// Stopping is called before the host ends the process. observed is closed once that has taken its last outcomes.
	Stopping(observed <-chan struct{})
}

type key struct{}

// NewContext returns a context for host.Start.
func NewContext(ctx context.Context, h Hooks) context.Context {
	return context.WithValue(ctx, key{}, h)
}

// FromContext returns the hooks of a context, or ones that do nothing.
func FromContext(ctx context.Context) Hooks {
	if h, ok := ctx.Value(key{}).(Hooks); ok {
		return h
	}
	return none{}
}

// IsStock reports whether hooks are those of a stock plugin.
func IsStock(h Hooks) bool {
	_, absent := h.(none)
	return !absent
}

type none struct{}

// Starting implements Hooks.
func (none) Starting() ([]*os.File, error) { return nil, nil }

// Stopping implements Hooks.
func (none) Stopping(<-chan struct{}) {}
