package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

func TestMistakesInRulesForFetches(t *testing.T) {
	t.Parallel()
	const fetch = "match: {group: g, type: fetch"
	for rule, want := range map[string]string{
		`match: {type: fetch}, do: {pause: true}`:                       "has no group",
		`match: {group: [], type: fetch}, do: {pause: true}`:            "has no group",
		`match: {group: g, type: [fetch, reject]}, do: {pause: true}`:   "combined with another type",
		fetch + `, topic: t}, do: {pause: true}`:                        "one limit for all its topics",
		fetch + `, partitions: 0}, do: {pause: true}`:                   "cannot select records",
		fetch + `, offsets: 1}, do: {pause: true}`:                      "cannot select records",
		fetch + `, delivery_count: 1}, do: {pause: true}`:               "cannot select records",
		fetch + `, key: k}, do: {pause: true}`:                          "cannot select records",
		fetch + `, header: {a: b}}, do: {pause: true}`:                  "cannot select records",
		fetch + `, api: ShareFetch}, do: {pause: true}`:                 "cannot select acknowledgements",
		fetch + `}, do: {pause: true, change: release}`:                 "cannot change or delay",
		fetch + `}, do: {delay: 1s}`:                                    "cannot change or delay",
		fetch + `}`:                                                     "does nothing",
		fetch + `}, do: {pause: false, max_records: 1}`:                 "false has no meaning",
		fetch + `}, do: {fit_lock: false}`:                              "does nothing",
		fetch + `}, do: {ease: true}`:                                   "does nothing",
		`match: {type: reject}, do: {change: release, fit_lock: true}`:  "acts on deliveries",
		fetch + `}, do: {max_records: 0}`:                               "out of range",
		fetch + `}, do: {rate_per_member: 0}`:                           "cannot be 0",
		fetch + `}, do: {rate_per_member: -1}`:                          "out of range",
		fetch + `}, do: {rate_per_member: NaN}`:                         "out of range",
		fetch + `}, do: {rate_per_member: 1/0}`:                         "out of range",
		fetch + `}, do: {rate_per_member: "0,5"}`:                       "not a number",
		fetch + `}, do: {pause: true}, until: 2999-01-05T09:30:00`:      "has no zone",
		fetch + `}, do: {pause: true}, until: 2999-01-05`:               "not a time",
		fetch + `}, do: {pause: true}, until: 2999-01-05 09:30 CET`:     "not a time",
		fetch + `}, do: {pause: true}, until: 1h`:                       "not a time",
		`match: {type: reject}, do: {change: release, pause: true}`:     "acts on deliveries",
		`match: {type: reject}, do: {change: release, pause: false}`:    "acts on deliveries",
		`match: {type: reject}, do: {max_records: 5}`:                   "acts on deliveries",
		`match: {type: release}, do: {delay: 1s, rate_per_member: 0.5}`: "acts on deliveries",
	} {
		_, m := Parse([]byte("rules: [{name: x, " + rule + "}]"))
		if len(m.All) != 1 || !strings.Contains(m.All[0].Error(), want) {
			t.Errorf("%s: %v, want one mistake with %q", rule, m.All, want)
		}
	}

	if _, m := chaos.ParseWithPlaces(
		[]byte("rules: [{name: x, match: {group: g, type: fetch}, do: {delay: 1s}}]")); len(m.All) == 0 {
		t.Error("chaos takes the type fetch, want a mistake")
	}
}

func TestSpellingsOfValues(t *testing.T) {
	t.Parallel()
	want := time.Date(2999, 1, 5, 9, 30, 0, 0, time.UTC)
	for _, until := range []string{"2999-01-05T09:30:00Z", "'2999-01-05t09:30:00z'", "2999-01-05T10:30:00+01:00",
		"2999-01-05 10:30:00 +0100",
		"2999-01-05 09:30 UTC", "2999-01-05T04:30-05", "2999-01-05T09:30:00.000Z"} {
		for _, rate := range []string{"0.5", ".5", "1/2", "'0.5'", "5e-1"} {
			all, m := Parse(fmt.Appendf(nil,
				"rules:\n- name: x\n  match: {group: g, type: fetch}\n  until: %s\n  do: {rate_per_member: %s}",
				until, rate))
			if m.Err() != nil || all[0].Until.UTC() != want || all[0].Do.RatePerMember != 0.5 {
				t.Errorf("%s and %s: %v, want %v and 0.5", until, rate, m.Err(), want)
			}
		}
	}
}

func TestNoShadows(t *testing.T) {
	t.Parallel()
	_, m := Parse([]byte(`rules:
- {name: a, match: {group: g, type: fetch}, do: {pause: true}}
- {name: b, match: {group: g, type: fetch}, do: {max_records: 1}}
- {name: c, match: {type: reject}, do: {delay: 1s}, until: 2999-01-01T00:00:00Z}
- {name: d, match: {type: reject, proxy: one}, do: {delay: 1s}}
- {name: e, match: {type: reject, proxy: two}, do: {delay: 1s}}
- {name: f, match: {type: reject}, do: {delay: 1s}}`))
	if len(m.All)+len(m.Warnings) > 0 {
		t.Errorf("%v and %v, want no mistake and no warning", m.All, m.Warnings)
	}
}

func TestFetchLimits(t *testing.T) {
	t.Parallel()
	const config = `rules:
- {name: group, match: {group: billing, type: fetch}, do: {pause: true}, until: 2000-01-01T00:01:00Z}
- {name: slow, match: {group: "bill*", type: fetch, client_id: pod-a}, do: {rate_per_member: 3, max_records: 5}}
- {name: pod, match: {group: billing, type: fetch, proxy: "pod-*"}, do: {pause: true}, until: 2000-01-01T00:02:00Z}
- {name: dry, match: {group: billing, type: fetch, client_id: pod-a}, do: {pause: true}, dry_run: true}
- {name: other-proxy, match: {group: billing, type: fetch, proxy: gateway}, do: {pause: true}}
- {name: other-client, match: {group: billing, type: fetch, client_id: pod-b}, do: {max_records: 1}}
- {name: other-group, match: {group: labels, type: fetch}, do: {pause: true}, until: 2000-01-01T00:02:00Z}
- {name: elsewhere, match: {type: reject, proxy: gateway}, do: {delay: 1s}}
- {name: retry, match: {type: reject, proxy: pod-a}, do: {change: release}, until: 2000-01-01T00:01:00Z}`

	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, config, Options{Instance: "pod-a"})
		if got := r.rules.Status().InForce; len(got) != 7 {
			t.Errorf("the status has the rules %+v, want all but the two of another proxy", got)
		}
		if got := r.rules.LimitsOn(nil, "labels"); len(got) != 1 {
			t.Errorf("the limits of the last rule's group are %v, want its pause", got)
		}

		first := r.rules.FetchLimits(nil, request("a", 1))
		for _, want := range []string{
			"group slow slow pod+leave dry+leave; true l true", "slow slow pod+leave dry+leave; true j false",
			"slow slow dry+leave; false j false",
		} {
			limits := r.rules.FetchLimits(nil, request("a", 1))
			var names []string
			for _, l := range limits {
				names = append(names, l.Rule+map[bool]string{true: "+leave"}[l.Leave])
			}

			got := fmt.Sprint(strings.Join(names, " "), "; ", r.rules.Pauses(), " ",
				forwarded(r.decide(request("j", 1))), " ", r.chain.Guards())
			if got != want {
				t.Errorf("at %v: %q, want %q", time.Now(), got, want)
			}

			inForce := slices.DeleteFunc(slices.Clone(first), func(l fetchlimit.Limit) bool {
				return !r.rules.InForce(l)
			})
			if !slices.Equal(inForce, limits) {
				t.Errorf("at %v: %v are in force, want %v", time.Now(), inForce, limits)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestTakeOutOfAnyMember(t *testing.T) {
	for match, want := range map[string]bool{
		`member: "*"`:                   true,
		`client_id: "*"`:                true,
		`client_id: "pod-*"`:            false,
		`member: "*", client_id: pod-a`: false,
	} {
		r := newRig(t, `rules: [{name: out, match: {group: billing, type: fetch, `+match+`}, do: {pause: true}}]`,
			Options{})
		if limits := r.rules.FetchLimits(nil, request("a", 1)); len(limits) != 1 || limits[0].AnyMember != want {
			t.Errorf("%s gives the limits %+v, want one that is for any member: %v", match, limits, want)
		}
	}
}
