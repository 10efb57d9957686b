// Package pluginhook lets the proxy take part in the life of a stock plugin's process. It is internal because both ends
// are the same program: nothing here belongs to the plugin protocol.
package pluginhook

import "os"

// Hooks are called by the plugin host, one at a time.
type Hooks interface {
	// Starting returns files that the next process inherits, from descriptor 3 on. The host closes them.
	Starting() ([]*os.File, error)
	// Stopping is called before the host ends the process. observed is closed once that has taken its last outcomes.
	Stopping(observed <-chan struct{})
}

// OrNone returns h, or hooks that do nothing.
func OrNone(h Hooks) Hooks {
	if h == nil {
		return noHooks{}
	}
	return h
}

// IsStock reports whether the hooks belong to a stock plugin.
func IsStock(h Hooks) bool {
	_, absent := h.(noHooks)
	return !absent
}

type noHooks struct{}

// Starting implements Hooks.
func (noHooks) Starting() ([]*os.File, error) { return nil, nil }

// Stopping implements Hooks.
func (noHooks) Stopping(<-chan struct{}) {}
