package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
)

// These tests find the keys of match by reflection, so that a new one cannot be forgotten in any of its places.

// valuePairs has two values for each type of key. The request of the tests has at most one of each pair.
var valuePairs = [][2]string{
	{"{tenant: one}", "{tenant: two}"}, {"10.0.0.1", "10.0.0.2"}, {"ShareFetch", "ShareAcknowledge"}, {"3", "4"},
	{"3s", "4s"}, {"true", "false"},
}

func ruleWith(typ, key, value string) string {
	do := map[string]string{"reject": "change: release", "fetch": "pause: true"}[typ]
	return fmt.Sprintf("rules: [{name: a, match: {type: %s, %s: %s}, do: {%s}}]", typ, key, value, do)
}

func isValid(config string) bool {
	_, mistakes := Parse([]byte(config))
	return len(mistakes.All) == 0
}

func eachMatchKey(t *testing.T, test func(t *testing.T, key string, values [2]string)) {
	for _, field := range settings.Keys(Match{}) {
		key, _, _ := strings.Cut(field.Name, ".")
		if slices.Contains([]string{"type", "acknowledgements", "everything"}, key) { // the last two have no effect
			continue
		}

		t.Run(key, func(t *testing.T) {
			fits := func(pair [2]string) bool {
				return isValid(ruleWith("reject", key, pair[0])) && isValid(ruleWith("reject", key, pair[1]))
			}
			i := slices.IndexFunc(valuePairs, fits)
			if i < 0 {
				t.Fatalf("add two values for %s to valuePairs", key)
			}
			test(t, key, valuePairs[i])
		})
	}
}

func parseRule(config string) Rule {
	parsed, _ := Parse([]byte(config))
	return parsed[0]
}

func TestEachKeyIsComparedWithEarlierRules(t *testing.T) {
	eachMatchKey(t, func(t *testing.T, key string, values [2]string) {
		one, other := parseRule(ruleWith("reject", key, values[0])), parseRule(ruleWith("reject", key, values[1]))
		if findShadowingRules(&other, []Rule{one}) != nil {
			t.Errorf(`Match.Covers ignores %s, so users are told that a good rule "can never match"`, key)
		}
	})
}

func TestEachKeyIsDescribed(t *testing.T) {
	without := parseRule(ruleWith("reject", "acknowledgements", "any"))
	eachMatchKey(t, func(t *testing.T, key string, values [2]string) {
		if with := parseRule(ruleWith("reject", key, values[0])); with.Match.String() == without.Match.String() {
			t.Errorf("Match.String omits %s, so the audit log lacks that condition", key)
		}
	})
}

func TestEachKeySelects(t *testing.T) {
	eachMatchKey(t, func(t *testing.T, key string, values [2]string) {
		sparesRecord := func(value string) bool {
			return !newRig(t, ruleWith("reject", key, value), Options{}).decide(request("j", 1)).Edited()
		}
		if !slices.ContainsFunc(values[:], sparesRecord) {
			t.Errorf("preparedRule.mayMatch and preparedRule.matchesSpan ignore %s, so a rule acts on all records", key)
		}

		sparesMember := func(value string) bool {
			config := ruleWith("fetch", key, value)
			if key != "group" { // a rule for fetches is invalid without one
				config = strings.Replace(config, "type: fetch", "type: fetch, group: billing", 1)
			}
			return !isValid(config) ||
				newRig(t, config, Options{}).rules.FetchLimits(nil, &policy.Request{GroupID: []byte("billing")}) == nil
		}

		if !slices.ContainsFunc(values[:], sparesMember) {
			t.Errorf("Policy.FetchLimits ignores %s, and a rule for fetches may have it, so that pauses all members",
				key)
		}
	})
}

func TestEachEmptyListIsReported(t *testing.T) {
	eachMatchKey(t, func(t *testing.T, key string, values [2]string) {
		isList := isValid(ruleWith("reject", key, "["+values[0]+"]"))
		_, mistakes := Parse([]byte(ruleWith("reject", key, "[]")))
		if isList && len(mistakes.All)+len(mistakes.Warnings) == 0 {
			t.Errorf("lists in warnOfRuleProblems lacks %s, so nobody hears that its empty list matches nothing", key)
		}
	})
}

func TestEachKeyThatSelectsMembersRemovesThem(t *testing.T) {
	eachMatchKey(t, func(t *testing.T, key string, values [2]string) {
		config := ruleWith("fetch", "group: billing, "+key, values[0])
		if key == "group" || !isValid(config) {
			return
		}
		limit := new(Policy).newFetchRule(new(parseRule(config))).limit
		coversProxy := limit.AllMembers || limit.AnyMember
		if !limit.Leave || (coversProxy && key != "proxy") {
			t.Errorf("newFetchRule ignores %s, so the pause of some members counts as the pause of their group", key)
		}
	})
}
