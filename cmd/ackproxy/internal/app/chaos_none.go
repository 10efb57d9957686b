//go:build nochaos

package app

import (
	"net/http"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
)

// The build tag nochaos leaves out fault injection.

type chaosSwitch = struct{}

func (a *App) allowChaos(*policySet) error { return nil }

// ChaosOff does nothing.
func (a *App) ChaosOff(string) {}

func (a *App) serveChaos(*http.ServeMux) {}

func (a *App) chaosNotes() []live.Note { return nil }
