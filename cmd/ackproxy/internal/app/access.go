package app

import (
	"github.com/twmb/franz-go/pkg/kgo"
)

// ownAccess returns the options for ackproxy's own access to the upstream, or nil.
func (a *App) ownAccess() (options []kgo.Opt) {
	if c := a.config.UpstreamAccess(); c != nil {
		options, _ = c.Options("ackproxy-page") // its owner reports the error
	}
	return options
}

func (a *App) confirmedGroups() (names []string) {
	for _, g := range a.census.Groups() {
		names = append(names, g.Name)
	}
	return names
}
