package config

import "github.com/ackproxy/ackproxy/policy/audit"

// SinksForReaders returns the sinks of the main audit log, or else the sinks of the first audit policy.
func (c *Config) SinksForReaders() []audit.Sink {
	if len(c.Audit.Sinks) > 0 {
		return c.Audit.Sinks
	}
	for _, p := range c.Policies {
		if p.Implementation() == "audit" {
			return p.settings.Audit.Sinks
		}
	}
	return nil
}
