package endpoints

import (
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

func (m *Match) matchesEveryClient() bool {
	return m.Principal == nil && m.Listener == nil && m.ClientID == nil && m.Client == nil
}

func (m *Match) matchesClient(c *policy.Client) bool {
	if !pattern.FitsAny(m.Principal, c.Principal.Name) || !pattern.FitsAny(m.ClientID, c.ClientID) {
		return false
	}
	if m.Listener == nil && m.Client == nil {
		return true
	}
	return c.Conn != nil && pattern.FitsAny(m.Listener, c.Conn.Listener) && pattern.Within(m.Client, c.Conn.Client)
}
