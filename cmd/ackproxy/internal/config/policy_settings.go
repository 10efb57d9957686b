package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

// PolicySettings has the parsed settings of one of our own policies, in the field that Policy.Origin names. Copies of a
// Policy share its lists and maps, so callers must not change them.
type PolicySettings struct {
	Audit     audit.LogConfig
	DLQ       dlq.Config // its clusters are resolved against the upstream
	Endpoints endpoints.Config
	Rules     rules.Config

	// RuleMistakes has the warnings about Rules, and the places of its keys.
	RuleMistakes settings.Mistakes
	// Err says why the settings are unusable. The fields of audit, dlq and endpoints are then zero.
	Err error

	isParsed bool
}

// Settings returns what Load or Config.ParsePolicies has made of p.Config.
func (p Policy) Settings() PolicySettings { return p.settings }

// SetConfig replaces the settings of a policy. Config.ParsePolicies parses the new ones.
func (p *Policy) SetConfig(text []byte) {
	p.Config = text
	p.settings = PolicySettings{}
}

// ParsePolicies parses the settings of the policies that Load has not seen, and returns the errors of all policies.
// The settings of the upstream must be final.
func (c *Config) ParsePolicies() error {
	c.parseNewPolicies()

	var all []error
	for _, p := range c.Policies {
		if p.settings.Err != nil && p.Implementation() != "" { // a separate binary judges its own settings
			all = append(all, fmt.Errorf("policy %s: %w", p.Name, p.settings.Err))
		}
	}
	return errors.Join(all...)
}

func (c *Config) parseNewPolicies() {
	c.Policies = slices.Clone(c.Policies) // copies of the Config may have another upstream
	for i, p := range c.Policies {
		if !p.settings.isParsed {
			c.Policies[i].settings = parsePolicySettings(p, c.Upstream.Client())
		}
	}
}

// refuseStrictWarnings turns the strict warnings of the rules in the configuration into errors.
func (c *Config) refuseStrictWarnings() {
	for i, p := range c.Policies {
		if s := &c.Policies[i].settings; p.Implementation() == Rules && s.Err == nil {
			s.RuleMistakes.RefuseStrictWarnings()
			s.Err = s.RuleMistakes.Err()
		}
	}
}

func parsePolicySettings(p Policy, upstream *dlq.Upstream) PolicySettings {
	s := PolicySettings{isParsed: true}
	switch p.Origin() {
	case "audit":
		s.Audit, s.Err = valueOrError(settings.Read[audit.LogConfig](p.Config))
	case "dlq":
		s.DLQ, s.Err = dlq.ParseWithUpstream(p.Config, upstream)
	case "endpoints":
		s.Endpoints, s.Err = valueOrError(settings.ReadOptional[endpoints.Config](p.Config))
	case Rules:
		parsed, found := rules.ParseConfig(p.Config)
		s.Rules = *parsed
		s.RuleMistakes = *found
		s.Err = found.Err()
	}
	return s
}

func valueOrError[T any](parsed *T, found *settings.Mistakes) (value T, err error) {
	if err := found.Err(); err != nil {
		return value, err
	}
	return *parsed, nil
}
