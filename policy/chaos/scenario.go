package chaos

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// Scenario is a rules file. Process, Traffic and Expect are used only by "ackproxy chaos test", which starts the
// consumer.
type Scenario struct {
	About   string  `yaml:"about" controls:"ok" help:"what the scenario shows, in one sentence"`
	Seed    int     `yaml:"seed" default:"1" help:"seed for everything random: the same seed and the same requests give the same faults"`
	Rules   []Rule  `yaml:"rules" help:"each rule is a fault: which requests it affects, how often, and what happens"`
	Protect Protect `yaml:"protect"`
	Traffic Traffic `yaml:"traffic"`
	Expect  Expect  `yaml:"expect"`

	Process []ProcessFault `yaml:"process" help:"faults of the consumer's process, one after the other; only for chaos test"`
}

// Protect names what no fault may affect, even if a rule matches it.
type Protect struct {
	Groups     []pattern.Pattern `yaml:"groups" single:"ok" help:"share groups that no rule may affect; * matches any text"`
	Topics     []pattern.Pattern `yaml:"topics" single:"ok" help:"topics that no rule may affect; connections that hold their records are safe too"`
	Principals []pattern.Pattern `yaml:"principals" single:"ok" help:"principals that no rule may affect, as in User:payments"`
}

const protectionHint = pattern.RegexpHint + "; for a name that has such a character, write ? in its place"

// refuseRegexps finds the protections that would protect nothing.
func (p *Protect) refuseRegexps(errs *settings.Mistakes) {
	found := settings.Mistakes{Places: errs.Places}
	pattern.WarnOfRegexps(&found, "protect",
		map[string][]pattern.Pattern{"groups": p.Groups, "topics": p.Topics, "principals": p.Principals})
	for _, m := range found.Warnings {
		errs.Add(m.Key, m.Problem+", so it would protect nothing", protectionHint)
	}
}

// Traffic describes the records that a consumer gets in "ackproxy chaos test".
type Traffic struct {
	Topic      string        `yaml:"topic" default:"orders" help:"topic that chaos test creates and fills"`
	Group      string        `yaml:"group" default:"orders" help:"share group of the consumer"`
	Partitions int           `yaml:"partitions" default:"2" min:"1" max:"64" help:"partitions of the topic"`
	Records    int           `yaml:"records" default:"200" min:"1" max:"100000" help:"records in the topic"`
	Lock       time.Duration `yaml:"lock" default:"3s" min:"1s" max:"1h" help:"how long the embedded broker locks a record for a consumer"`
	Poison     int           `yaml:"poison" min:"0" max:"1000" help:"further records whose values cannot be parsed"`
}

// Expect describes what a consumer must achieve in "ackproxy chaos test".
type Expect struct {
	Duplicates int           `yaml:"duplicates" default:"-1" min:"-1" help:"how many records the consumer may process again; -1 means any number"`
	Recovered  time.Duration `yaml:"recovered" default:"30s" min:"1ms" help:"everything must be settled this long after the last fault"`
	Stall      time.Duration `yaml:"stall" default:"20s" min:"1ms" help:"longest time without progress while records are left"`
	Rejected   int           `yaml:"rejected" default:"0" min:"-1" help:"how many records may be rejected or archived, besides poison records; -1 means any number"`
}

// maxRules limits the rules of a scenario, because each rule has its own metric series.
const maxRules = 64

// Parse reads a scenario. It joins all validation errors. Each is a *policy.ConfigError.
func Parse(in []byte) (*Scenario, error) {
	scenario, mistakes := ParseWithPlaces(in)
	if err := mistakes.Err(); err != nil {
		return nil, err
	}
	return scenario, nil
}

// ParseWithPlaces is for the program ackproxy, which prints the line of each mistake. No result is nil.
func ParseWithPlaces(in []byte) (*Scenario, *settings.Mistakes) {
	s, errs := settings.Read[Scenario](in)
	switch {
	case len(s.Rules)+len(s.Process)+s.Traffic.Poison == 0 && len(errs.All) == 0:
		errs.Add("rules", "there is no rule", "write rules: [{name: refused, do: {error: INVALID_RECORD_STATE}}]")
	case len(s.Rules) > maxRules:
		errs.Add("rules", fmt.Sprintf("there are %d rules", len(s.Rules)), fmt.Sprintf("write %d or fewer", maxRules))
	}

	names := map[string]int{}
	for i := range s.Rules {
		key := fmt.Sprintf("rules[%d]", i)
		name := s.Rules[i].Name
		if first, twice := names[name]; twice && name != "" {
			errs.Add(key+".name", fmt.Sprintf("rules[%d] has this name", first),
				"write another: the audit log names the rule of each fault")
		}
		names[name] = i
	}

	s.Protect.refuseRegexps(errs)

	return s, errs
}

// Warnings returns a text for each rule that forces an error that brokers do not send, and for each regular expression.
func (s *Scenario) Warnings() (all []string) {
	for i := range s.Rules {
		r := &s.Rules[i]
		var regexps settings.Mistakes
		pattern.WarnOfRegexps(&regexps, "match", map[string][]pattern.Pattern{
			"group": r.Match.Group, "topic": r.Match.Topic, "client_id": r.Match.ClientID,
			"member": r.Match.Member, "principal": r.Match.Principal,
		})
		for _, m := range regexps.Warnings {
			all = append(all, fmt.Sprintf("the rule %s: %v", r.Name, &m.ConfigError))
		}

		for _, api := range r.Match.apisOrDefault() {
			e := cmp.Or(r.Do.Error, r.Do.TopLevelError)
			problem, _ := explainUnrealisticError(e, api, r.Phase, r.Do.Error.name == "")
			if r.hasFetchError() {
				problem = explainUnrealisticFetchError(r.Do.FetchError)
			}
			if r.Do.Force && problem != "" {
				all = append(all, fmt.Sprintf("the rule %s forces an error: %s", r.Name, problem))
				break
			}
		}
	}

	return all
}

// CheckScope finds rules that match everybody but do not say so, and faults that only "ackproxy chaos test" can inject.
// Use it before arming a scenario in a proxy that others use.
func (s *Scenario) CheckScope(errs *settings.Mistakes) {
	if len(s.Process) > 0 {
		errs.Add("process", "a running proxy signals no process", "use ackproxy chaos test")
	}
	if s.Traffic.Poison > 0 {
		errs.Add("traffic.poison", "a running proxy writes no records", "use ackproxy chaos test")
	}

	for i := range s.Rules {
		s.Rules[i].checkKeysFitAPIs(errs, fmt.Sprintf("rules[%d]", i)) // again, because of Narrow
		if r := &s.Rules[i]; r.Match.matchesEveryone() && !r.Match.Everything {
			errs.Add(fmt.Sprintf("rules[%d]", i), "the rule affects every group and client",
				"name a group, a topic or a client in match, or write match: {everything: true}")
		}
	}
}
