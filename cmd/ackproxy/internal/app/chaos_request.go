//go:build !nochaos

package app

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// The limits of a request that names none, except with "chaos serve".
const (
	DefaultRatio = 0.1
	DefaultTimes = 100
)

// ArmRequest is the request of "chaos arm".
type ArmRequest struct {
	Name     string   `json:"name"`
	Scenario string   `json:"scenario"`        // the text of the scenario, or the name of a built-in one
	Error    string   `json:"error,omitempty"` // in place of Scenario
	Phase    string   `json:"phase,omitempty"` // when Error is injected: request or response
	Groups   []string `json:"groups"`
	Topics   []string `json:"topics"`
	Seconds  float64  `json:"seconds"`
	Ratio    float64  `json:"ratio,omitempty"` // if it is omitted, the proxy's default applies
	Times    int      `json:"times,omitempty"` // if it is omitted, the proxy's default applies
	DryRun   bool     `json:"dry_run"`

	allowsNoTarget bool // rules need no target
}

// Check validates all of the request but its faults.
func (r *ArmRequest) Check() error {
	isKnownPhase := r.Phase == "request" || r.Phase == "response"
	switch {
	case !(r.Seconds > 0 && r.Seconds <= chaos.Longest.Seconds()):
		return fmt.Errorf("--for: write more than 0 and at most %s", settings.FormatDuration(chaos.Longest))
	case !(r.Ratio > 0 && r.Ratio <= 1):
		return errors.New("--ratio: write more than 0 and at most 1")
	case r.Times < 1:
		return errors.New("--times: write 1 or more")
	case r.allowsNoTarget && slices.Contains(slices.Concat(r.Groups, r.Topics), ""):
		return errors.New("--group, --topic: a name is empty")
	case r.Error != "" && r.Scenario != "":
		return errors.New("write a scenario or --error, but not both")
	case r.Phase != "" && (r.Error == "" || !isKnownPhase):
		return errors.New("--phase: write request or response, and only with --error")
	}

	return nil
}

// Narrow limits the scenario to the groups and topics of the request, and reports rules that would affect every client.
func (r *ArmRequest) Narrow(s *chaos.Scenario, m *settings.Mistakes) {
	s.Narrow(r.Groups, r.Topics)
	if r.allowsNoTarget {
		for i := range s.Rules {
			s.Rules[i].Match.Everything = true
		}
	}
	s.CheckScope(m)
}

// errorInjectionPoints has the rules that UseError tries, in order.
var errorInjectionPoints = []struct{ match, phase, key string }{
	{"", "request", "error"},
	{"acknowledgements: some", "request", "top_level_error"},
	{"", "response", "error"},
	{"api: ShareFetch", "request", "top_level_error"},
	{"api: ShareGroupHeartbeat", "response", "top_level_error"},
	{"api: Produce", "request", "error"},
	{"api: Produce", "response", "error"},
	{"api: Metadata", "request", "error"},
	{"api: ShareFetch", "request", "fetch_error"}, // last, so that an error with only a topic still goes to Produce
}

// UseError replaces Error and Phase with a scenario, which has the error at the first place where brokers send it. It
// warns if that is not an acknowledgement.
func (r *ArmRequest) UseError() (warnings []string, err error) {
	if err := new(chaos.ErrorCode).UnmarshalText([]byte(r.Error)); err != nil {
		return nil, fmt.Errorf("--error: %w", err)
	}
	if len(r.Groups)+len(r.Topics) == 0 && !r.allowsNoTarget {
		return nil, errors.New("--error needs a target: add --group or --topic")
	}

	problem := "brokers do not send it to share consumers or to Produce (a scenario file can name other APIs, or force it)"
	fitsAcknowledgement := false
	for _, place := range errorInjectionPoints {
		text := fmt.Sprintf("rules: [{name: error, match: {%s}, phase: %s, do: {%s: %q}}]",
			place.match, place.phase, place.key, r.Error)
		s, m := chaos.ParseWithPlaces([]byte(text))
		if len(m.All) > 0 {
			continue
		}

		apis := s.Rules[0].Match.API
		if apis != nil && fitsAcknowledgement {
			break
		}

		fitsAcknowledgement = apis == nil
		r.Narrow(s, m)
		switch {
		case r.Phase != "" && r.Phase != place.phase:
			problem = "brokers send it in the phase " + place.phase +
				" (leave out --phase, or write another error, such as UNKNOWN_SERVER_ERROR)"
		case len(r.Topics) > 0 && slices.Contains(apis, chaos.ShareGroupHeartbeat):
			problem = "share consumers get it with a heartbeat, which has no topic (write --group without --topic)"
		case len(m.All) > 0:
			problem = fmt.Sprintf("%s (%s)", m.All[0].Problem, m.All[0].Hint)
		default:
			if !fitsAcknowledgement {
				warnings = []string{fmt.Sprintf(
					"brokers never return %s for an acknowledgement, so it is injected into %s", r.Error, apis[0])}
			}
			r.Name = cmp.Or(r.Name, "error "+strings.ToUpper(r.Error))
			r.Scenario = text
			r.Error = ""
			r.Phase = ""
			return append(warnings, s.Warnings()...), nil
		}
	}

	return nil, fmt.Errorf("--error %s: %s", r.Error, problem)
}
