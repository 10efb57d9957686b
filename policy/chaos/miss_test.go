package chaos

import "testing"

func TestWhyNone(t *testing.T) {
	for rule, want := range map[string]miss{
		"match: {api: ShareFetch}, do: {error: 121}":                   noRequest,
		"match: {group: other}, do: {error: 121}":                      otherClient,
		"match: {type: reject}, do: {error: 121}":                      otherTarget,
		"match: {topic: b}, do: {disconnect: true}":                    otherTarget,
		"match: {delivery_count: 2}, do: {error: 121}":                 otherDelivery,
		"match: {topic: a, delivery_count: 2}, do: {disconnect: true}": holdsOthers,
		"when: {nth: 9}, do: {error: 121}":                             notDue,
	} {
		p := armedWith(t, "rules: [{name: x, "+rule+"}]", Options{})
		decide(t, p, accepts(0, "a"))
		decide(t, p, accepts(0))
		if got := p.counts(true)[0].WhyNone; got != missTexts[want] {
			t.Errorf("%s: WhyNone = %q, want %q", rule, got, missTexts[want])
		}
	}
	p := armedWith(t, "{protect: {topics: a}, rules: [{name: x, do: {error: 121}}]}", Options{})
	decide(t, p, accepts(0, "a"))
	if got := p.counts(true)[0].WhyNone; got != missTexts[isProtected] {
		t.Errorf("WhyNone = %q, want %q", got, missTexts[isProtected])
	}
}

func TestEarlierRuleIsBlamedOnlyForMatches(t *testing.T) {
	p := armedWith(t, "rules: [{name: x, do: {disconnect: true}}, {name: y, do: {error: 121}}, {name: z, match: {type: reject}, do: {error: 121}}]", Options{})
	decide(t, p, accepts(0, "a"))
	if got := p.counts(true); got[1].WhyNone != missTexts[earlierRule] || got[2].WhyNone != missTexts[otherTarget] {
		t.Errorf("counts: got %+v, want y to miss for an earlier rule, and z for its target", got)
	}
}
