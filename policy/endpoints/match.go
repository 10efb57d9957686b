package endpoints

import (
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

func (m *Match) matchesEveryClient() bool {
	return m.Principal == nil && m.Listener == nil && m.ClientID == nil && m.Client == nil
}

func (m *Match) matchesClient(c *policy.Client) bool {
	if !pattern.MatchesAny(m.Principal, c.Principal.Name) || !pattern.MatchesAny(m.ClientID, c.ClientID) {
		return false
	}
	if m.Listener == nil && m.Client == nil {
		return true
	}
	return c.Conn != nil && pattern.MatchesAny(m.Listener, c.Conn.Listener) && pattern.Within(m.Client, c.Conn.Client)
}
