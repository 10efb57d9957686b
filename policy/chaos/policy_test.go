package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// leases has the delivery counts of the records that a connection holds, by topic. Their locks last an hour, or as many
// seconds as the entry "lock" says.
type leases map[string]int16

func (l leases) Everywhere() policy.Leases { return l }

func (leases) LeftSession(policy.PartitionID) time.Time { return time.Time{} }

func (l leases) Leases(each func(string, policy.PartitionID, policy.Acquisition) bool) {
	until := time.Now().Add(time.Hour)
	if s, ok := l["lock"]; ok {
		until = time.Now().Add(time.Duration(s) * time.Second)
	}
	for name, count := range l {
		if name != "lock" && !each("g", policy.PartitionID{Topic: id(name)},
			policy.Acquisition{DeliveryCount: count, LockUntil: until}) {
			return
		}
	}
}

// id returns the id of a topic. Its first byte is the first letter of the name.
func id(topic string) codec.UUID { return codec.UUID{topic[0]} }

func topicName(id codec.UUID) (string, bool) { return string(id[:1]), id[0] != '?' }

// accepts returns a request that accepts ten records of each topic, beginning at first. They were delivered once.
func accepts(first int64, topics ...string) *policy.Request {
	r := &policy.Request{
		Conn: &policy.Conn{Client: "10.1.2.3:4444"}, Principal: policy.Principal{Name: "User:alice"},
		ClientID: []byte("client"), GroupID: []byte("g"),
		MemberID: []byte("m"), Carrier: policy.ShareAcknowledge, Leases: leases{},
	}

	for _, name := range topics {
		r.Partitions = append(r.Partitions, policy.Partition{
			TopicID: id(name),
			Topic:   name,
			Index:   1,
			Ranges:  []policy.Range{{First: first, Last: first + 9, Type: policy.Accept}},
			Acquired: []policy.Acquisition{
				{First: first, Last: first + 9, DeliveryCount: 1, LockUntil: time.Now().Add(time.Minute)},
			},
		})
		r.Leases.(leases)[name] = 1
	}

	return r
}

// armedWith returns a policy with the given rules.
func armedWith(t *testing.T, rules string, o Options) *Policy {
	t.Helper()
	s, m := ParseWithPlaces([]byte(rules))
	if err := m.Err(); err != nil {
		t.Fatal(err)
	}
	o.TopicName = topicName
	return New(s, o)
}

func decide(t *testing.T, p *Policy, r *policy.Request) policy.Verdict {
	t.Helper()
	v, err := p.Decide(context.Background(), r)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// strikes sends a number of requests, and returns which ones were struck. The first one has number 1.
func strikes(t *testing.T, p *Policy, requests int) (struck []int) {
	t.Helper()
	for n := 1; n <= requests; n++ {
		if len(decide(t, p, accepts(int64(10*n), "a")).Edits) > 0 {
			struck = append(struck, n)
		}
	}
	return struck
}

func TestWhen(t *testing.T) {
	for when, want := range map[string][]int{
		"{}":                          {1, 2, 3, 4, 5, 6, 7, 8, 9},
		"{once: true}":                {1},
		"{nth: 3}":                    {3},
		"{every: 4}":                  {4, 8},
		"{first: 2}":                  {1, 2},
		"{every: 2, times: 3}":        {2, 4, 6},
		"{between: 1h..2h}":           nil,
		"{between: 0s..2h, first: 1}": {1},
		"{probability: 1}":            {1, 2, 3, 4, 5, 6, 7, 8, 9},
	} {
		p := armedWith(t, `{rules: [{name: x, when: `+when+`, do: {error: INVALID_RECORD_STATE}}]}`, Options{})
		if got := strikes(t, p, 9); !slices.Equal(got, want) {
			t.Errorf("%s strikes %v, want %v", when, got, want)
		}
	}
}

// TestSameSeed: with the same seed, the same records are struck, whatever else happens. Another seed gives other
// records.
func TestSameSeed(t *testing.T) {
	struck := func(seed int, shuffle uint64) (all []string) {
		p := armedWith(t,
			fmt.Sprintf(`{seed: %d, rules: [{name: x, when: {probability: 0.3}, do: {error: INVALID_RECORD_STATE}}]}`,
				seed), Options{})

		var requests []*policy.Request
		for n := range 200 {
			requests = append(requests, accepts(int64(10*n), []string{"a", "b"}[n%2]))
		}

		rand.New(rand.NewPCG(shuffle, 0)).Shuffle(len(requests), func(i, j int) {
			requests[i], requests[j] = requests[j], requests[i]
		})

		for _, r := range requests {
			for _, e := range decide(t, p, r).Edits {
				all = append(all, fmt.Sprint(r.Partitions[0].Topic, r.Partitions[0].Ranges[0], e.ErrorCode))
			}
		}

		slices.Sort(all)
		return all
	}

	first := struck(7, 1)
	if again := struck(7, 2); !slices.Equal(first, again) || len(first) < 30 || len(first) > 90 {
		t.Errorf("same seed: got %d and %d faults, want the same 30 to 90\n%v\n%v",
			len(first), len(again), first, again)
	}
	if other := struck(8, 1); slices.Equal(first, other) {
		t.Error("another seed gave the same faults, want different faults")
	}
}

// TestMatch: a rule strikes only the parts of a request that it matches.
func TestMatch(t *testing.T) {
	for match, want := range map[string]string{
		"{}":                                "ab",
		"{topic: a}":                        "a",
		"{topic: [a, b]}":                   "ab",
		"{topic: " + id("b").String() + "}": "b",
		"{topic: c}":                        "",
		"{group: g}":                        "ab",
		"{group: other}":                    "",
		"{api: ShareAcknowledge}":           "ab",
		"{api: ShareFetch}":                 "",
		"{partitions: 1}":                   "ab",
		"{partitions: [0, 2]}":              "",
		"{offsets: 19..30}":                 "ab",
		"{offsets: 20..30}":                 "",
		"{type: accept}":                    "ab",
		"{type: [release, reject]}":         "",
		"{client_id: cl*}":                  "ab",
		"{client_id: x}":                    "",
		"{member: m}":                       "ab",
		"{member: x}":                       "",
		"{principal: User:alice}":           "ab",
		"{principal: User:bob}":             "",
		"{source: 10.0.0.0/8}":              "ab",
		"{source: 192.168.1.1}":             "",
		"{delivery_count: 1}":               "ab",
		"{delivery_count: 2..}":             "",
		"{acknowledgements: some}":          "ab",
	} {
		p := armedWith(t, `{rules: [{name: x, match: `+match+`, do: {error: INVALID_RECORD_STATE}}]}`, Options{})
		got := ""
		for _, e := range decide(t, p, accepts(10, "a", "b")).Edits {
			got += string(e.TopicID[:1])
		}
		if got != want {
			t.Errorf("%s strikes %q, want %q", match, got, want)
		}
	}
}

// faults has every action that causes a redelivery.
var faults = map[string]string{
	"error": "{error: INVALID_RECORD_STATE}", "top_level_error": "{top_level_error: INVALID_REQUEST}",
	"disconnect": "{disconnect: true}",
	"hold":       "{hold: 1s}", "cut": "{cut: 9}", "no_answer": "{no_answer: 1s}",
}

// faulty returns a scenario with one rule for this action.
func faulty(do, rest string) string {
	phase := "request"
	if strings.Contains(do, "cut") || strings.Contains(do, "no_answer") {
		phase = "response"
	}
	return `{rules: [{name: x, phase: ` + phase + `, do: ` + do + `, ` + rest + `]}`
}

// TestRedeliveriesAreSpared: records that were delivered before are not struck unless the rule allows it, because
// repeated faults would use up their deliveries. For faults that end a session or a connection, this applies to
// everything that the connection holds.
func TestRedeliveriesAreSpared(t *testing.T) {
	struck := func(p *Policy, r *policy.Request) bool { return !reflect.DeepEqual(decide(t, p, r), policy.Verdict{}) }
	for name, do := range faults {
		rule := func(match string) *Policy {
			return armedWith(t, faulty(do, "match: "+match+"}"), Options{})
		}
		second := accepts(10, "a")
		second.Partitions[0].Acquired[0].DeliveryCount, second.Leases = 2, leases{"a": 2}

		if struck(rule("{}"), second) || !struck(rule("{delivery_count: any}"), second) ||
			!struck(rule("{delivery_count: 1..2}"), second) {
			t.Errorf("%s: want a fault at a second delivery exactly if delivery_count includes it", name)
		}

		unseen := accepts(10, "a")
		unseen.Partitions[0].Acquired, unseen.Leases = nil, nil
		if struck(rule("{delivery_count: any}"), unseen) {
			t.Errorf("%s: got a fault without a known delivery, want none", name)
		}

		other := accepts(10, "a")
		other.Leases = leases{"a": 1, "b": 3}
		if struck(rule("{}"), other) != (name == "error") {
			t.Errorf("%s: while the connection holds a third delivery, want only partition errors injected", name)
		}
	}
}

// TestProtected: no rule strikes what is protected, by the scenario or by the operator.
func TestProtected(t *testing.T) {
	for name, do := range faults {
		for protect, o := range map[string]Options{
			"{groups: g*}": {}, "{topics: a}": {}, "{principals: User:alice}": {},
			"{}": {Protect: Protect{Groups: []pattern.Pattern{"g"}}},
		} {
			p := armedWith(t, `{protect: `+protect+", "+faulty(do, "}")[1:], o)
			if v := decide(t, p, accepts(10, "a")); !reflect.DeepEqual(v, policy.Verdict{}) {
				t.Errorf("%s, protect %s: got %+v, want no fault", name, protect, v)
			}
		}

		p := armedWith(t, `{protect: {topics: b}, `+faulty(do, "}")[1:], Options{})
		held := accepts(10, "a")
		held.Leases = leases{"a": 1, "b": 1}

		if v := decide(t, p, held); reflect.DeepEqual(v, policy.Verdict{}) != (name != "error") {
			t.Errorf("%s: the connection holds protected records: got %+v, want only partition errors injected",
				name, v)
		}

		unnamed := accepts(10, "?")
		unnamed.Partitions[0].Topic = ""
		if v := decide(t, p, unnamed); !reflect.DeepEqual(v, policy.Verdict{}) {
			t.Errorf("%s: got %+v, want no fault, because a topic without a name may be protected", name, v)
		}
	}
}

// TestLimits: the limits apply whatever a rule says.
func TestLimits(t *testing.T) {
	rules := `{rules: [{name: x, do: {error: INVALID_RECORD_STATE}}]}`
	p := armedWith(t, rules, Options{Limits: Limits{Ratio: 0.25}})
	if got := strikes(t, p, 16); !slices.Equal(got, []int{1, 8, 12, 16}) {
		t.Errorf("ratio 0.25: got faults at %v, want [1 8 12 16]", got)
	}
	if c := p.Counts(); !reflect.DeepEqual(c, []Count{{Rule: "x", Matched: 16, Struck: 4, Spared: 12}}) {
		t.Errorf("counts: got %+v, want 16 matches, 4 faults and 12 spared", c)
	}
	if got := strikes(t, armedWith(t, rules, Options{Limits: Limits{Times: 3}}), 9); !slices.Equal(got,
		[]int{1, 2, 3}) {
		t.Errorf("times 3: got faults at %v, want [1 2 3]", got)
	}
}

// TestDryRun: faults are counted, but not injected.
func TestDryRun(t *testing.T) {
	told := 0
	p := armedWith(t, `{rules: [{name: x, do: {disconnect: true}}]}`, Options{DryRun: true, Fault: func(Fault) {
		told++
	}})
	if v := decide(t, p, accepts(10, "a")); !reflect.DeepEqual(v, policy.Verdict{}) ||
		p.Counts()[0].Struck != 1 || told != 0 {
		t.Errorf("dry run: got %+v, counts %+v, %d notifications; want one fault that is only counted",
			v, p.Counts(), told)
	}
}

// TestDelay: a delay uses at most half of the remaining time of the consumer's locks.
func TestDelay(t *testing.T) {
	p := armedWith(t,
		`{rules: [{name: x, do: {delay: 30s, jitter: 10s}}, {name: y, phase: response, do: {delay: 10s}}]}`, Options{})
	v := decide(t, p, accepts(10, "a"))
	if v.DelayForward < 30*time.Second || v.DelayForward > 40*time.Second || v.DelayReply != 10*time.Second {
		t.Errorf("verdict: got %+v, want the request delayed by 30s to 40s, and the response by 10s", v)
	}

	soon := accepts(10, "a")
	soon.Leases = leases{"a": 1, "lock": 4}
	if v := decide(t, p, soon); v.DelayForward > 3*time.Second || v.DelayReply > 3*time.Second ||
		v.DelayForward+v.DelayReply == 0 {
		t.Errorf("with 4s of lock left: got %+v, want delays of at most 3s", v)
	}
}
