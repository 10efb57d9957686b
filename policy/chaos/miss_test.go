package chaos

import "testing"

func TestWhyNone(t *testing.T) {
	for rule, want := range map[string]missReason{
		"match: {api: ShareFetch}, do: {error: 121}":                   missNoRequest,
		"match: {group: other}, do: {error: 121}":                      missOtherClient,
		"match: {type: reject}, do: {error: 121}":                      missOtherTarget,
		"match: {topic: b}, do: {disconnect: true}":                    missOtherTarget,
		"match: {delivery_count: 2}, do: {error: 121}":                 missDeliveryCount,
		"match: {topic: a, delivery_count: 2}, do: {disconnect: true}": missHoldsOtherRecords,
		"when: {nth: 9}, do: {error: 121}":                             missNotDue,
	} {
		p := armedWith(t, "rules: [{name: x, "+rule+"}]", Options{})
		decide(t, p, accepts(0, "a"))
		decide(t, p, accepts(0))
		if got := p.ruleCounts(true)[0].WhyNone; got != missTexts[want] {
			t.Errorf("%s: WhyNone = %q, want %q", rule, got, missTexts[want])
		}
	}

	p := armedWith(t, "{protect: {topics: a}, rules: [{name: x, do: {error: 121}}]}", Options{})
	decide(t, p, accepts(0, "a"))
	if got := p.ruleCounts(true)[0].WhyNone; got != missTexts[missProtected] {
		t.Errorf("WhyNone = %q, want %q", got, missTexts[missProtected])
	}
}

func TestEarlierRuleIsBlamedOnlyForMatches(t *testing.T) {
	p := armedWith(t,
		"rules: [{name: x, do: {disconnect: true}}, {name: y, do: {error: 121}}, {name: z, match: {type: reject}, do: {error: 121}}]",
		Options{})
	decide(t, p, accepts(0, "a"))
	if got := p.ruleCounts(true); got[1].WhyNone != missTexts[missEarlierRule] ||
		got[2].WhyNone != missTexts[missOtherTarget] {
		t.Errorf("counts: got %+v, want y to miss for an earlier rule, and z for its target", got)
	}
}
