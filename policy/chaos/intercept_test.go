package chaos

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

// TestInterceptLimits counts the faults in 100 requests under each limit and protection.
func TestInterceptLimits(t *testing.T) {
	const fail, disconnect = "error: UNKNOWN_SERVER_ERROR", "disconnect: true"
	topics, unnamed, fetch := []policy.Target{{Topic: "a"}, {Topic: "b"}}, []policy.Target{{}}, otherAPIs+1
	protect := func(what string) Options { p, _ := ParseProtect([]string{what}); return Options{Protect: p} }
	for name, c := range map[string]struct {
		api     API
		do      string
		targets []policy.Target
		held    leases
		options Options
		want    int
	}{
		"no limit":                 {Produce, fail, topics, nil, Options{}, 200},
		"top level":                {Produce, "top_level_" + fail, topics, nil, Options{Limits: Limits{Times: 1}}, 2},
		"times":                    {Produce, fail, topics, nil, Options{Limits: Limits{Times: 3}}, 3},
		"ratio":                    {EndTxn, fail, unnamed, nil, Options{Limits: Limits{Ratio: 0.1}}, 10},
		"dry run":                  {Produce, fail, topics, nil, Options{DryRun: true}, 0},
		"protected topic":          {Produce, fail, topics, nil, protect("topic:a"), 100},
		"beside a protected topic": {Produce, disconnect, topics, nil, protect("topic:a"), 0},
		"transaction of any topic": {EndTxn, fail, unnamed, nil, protect("topic:a"), 0},
		"protected principal":      {Produce, fail, topics, nil, protect("principal:User:alice"), 0},
		"protected group": {FindCoordinator, fail, []policy.Target{{Group: "x"}, {Group: "y"}}, nil,
			protect("group:x"), 100},
		"protected group's socket":  {Metadata, disconnect, topics, nil, protect("group:g"), 0},
		"holds protected records":   {Metadata, disconnect, topics, leases{"c": 1}, protect("topic:c"), 0},
		"holds redelivered records": {Metadata, disconnect, topics, leases{"c": 2}, Options{}, 0},
		"not decoded":               {fetch, disconnect, unnamed, nil, Options{}, 100},
		"not decoded, any group":    {fetch, disconnect, unnamed, nil, protect("group:x"), 0},
	} {
		p, r, n := armedWith(t, fmt.Sprintf("rules: [{name: a, match: {api: %s}, do: {%s}}]", c.api, c.do), c.options),
			accepts(0), 0
		r.APIKey, r.Leases = int16(c.api-otherAPIs), c.held

		for i := range 110 {
			p.ended.Store(i >= 100)
			v := p.Intercept(r, c.targets)
			if n += len(v.Errors); v.Close != policy.CloseNever {
				n++
			}
		}

		if n != c.want {
			t.Errorf("%s: %d faults, want %d", name, n, c.want)
		}
	}
}

func TestCodesAndForce(t *testing.T) {
	rules := map[string]int{ // with the number of warnings
		"match: {api: ShareGroupHeartbeat}, phase: response, do: {top_level_error: FENCED_MEMBER_EPOCH}": 0,
		"do: {error: UNKNOWN_SERVER_ERROR}":                    0,
		"do: {error: COORDINATOR_NOT_AVAILABLE, force: true}":  0,
		"do: {error: OFFSET_OUT_OF_RANGE, force: true}":        1,
		"match: {api: Produce}, do: {error: 999, force: true}": 1,
	}

	for _, c := range Codes() {
		rules[fmt.Sprintf("match: {api: %s}, phase: %s, do: {%serror: %s}",
			c.API, c.Phase, map[bool]string{true: "top_level_"}[c.Whole], c.Name)] = 0
	}

	for rule, want := range rules {
		if s, m := ParseWithPlaces([]byte("rules: [{name: a, " + rule + "}]")); m.Err() != nil || len(s.Warnings()) != want {
			t.Errorf("%s: got %v and the warnings %q, want no error and %d warnings", rule, m.Err(), s.Warnings(), want)
		}
	}
}

// TestNarrowOtherAPIs: --group must not seem to limit a rule whose requests name no group.
func TestNarrowOtherAPIs(t *testing.T) {
	s, m := ParseWithPlaces([]byte("rules: [{name: a, match: {api: Produce, everything: true}, do: {delay: 1s}}]"))
	s.Narrow([]string{"canary"}, nil)
	if s.CheckScope(m); !m.Has("rules[0].match") {
		t.Errorf("validation errors: got %v, want one at rules[0].match", m.All)
	}
}

func TestClientWithoutALoginCanBeProtected(t *testing.T) {
	protect, _ := ParseProtect([]string{"principal:User:ANONYMOUS"})
	p := armedWith(t, "rules: [{name: a, match: {api: Produce}, do: {error: REQUEST_TIMED_OUT}}]",
		Options{Protect: protect})
	for user, want := range map[string]int{"": 0, "User:bob": 1} {
		r := accepts(0)
		r.APIKey = int16(Produce - otherAPIs)
		r.Principal.Name = user
		if v := p.Intercept(r, []policy.Target{{Topic: "a"}}); len(v.Errors) != want {
			t.Errorf("principal %q: got %+v, want %d injected errors", user, v, want)
		}
	}
}
