package app

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func TestEndpointsThatAreNotServed(t *testing.T) {
	for rule, warns := range map[string]bool{
		"advertise: localhost":              false,
		"advertise: proxy.example":          true,
		"ports: {base: 19100}, nodes: null": false,
		"ports: {base: 29100}":              true,
		"nodes: {1: 127.0.0.1:19101}":       false,
		"nodes: {1: 127.0.0.1:19102}":       true,
	} {
		p := parsedPolicy(t, config.Policy{Builtin: "endpoints", Config: []byte("rules: [{" + rule + "}]")})
		if err, warning := checkEndpoints(p, nil),
			warnEndpoints(p, new(config.Defaults())); err != nil || (warning != nil) != warns {
			t.Errorf("%s: got error %v and warning %v; want no error, and a warning: %t", rule, err, warning, warns)
		}
	}
}

func TestEndpointsThatDependOnTheListener(t *testing.T) {
	for listener, warns := range map[string]bool{
		`bootstrap`:               true,
		`"broker-*"`:              true,
		`[bootstrap, broker-1]`:   true,
		`[bootstrap, "broker-*"]`: false,
		`"*"`:                     false,
	} {
		text := "rules: [{advertise: localhost, match: {listener: " + listener + "}}]"
		p := parsedPolicy(t, config.Policy{Builtin: "endpoints", Config: []byte(text)})
		if warning := warnEndpoints(p, new(config.Defaults())); (warning != nil) != warns {
			t.Errorf("%s: got warning %v, want one: %t", listener, warning, warns)
		}
	}
}

// parsedPolicy returns a policy as config.Load leaves it.
func parsedPolicy(t *testing.T, p config.Policy) *config.Policy {
	t.Helper()
	c := config.Defaults()
	c.Policies = []config.Policy{p}
	if err := c.ParsePolicies(); err != nil {
		t.Fatal(err)
	}
	return &c.Policies[0]
}
