package chaos

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// Rule is one kind of fault: whom it affects, when, and what happens.
type Rule struct {
	Name  string `yaml:"name" help:"name of the rule in the audit log"`
	Match Match  `yaml:"match"`
	When  When   `yaml:"when"`
	Phase Phase  `yaml:"phase" default:"request" one:"request,response" help:"request: the broker never sees the request; response: the broker applies the request, and the client gets a different response"`
	Do    Do     `yaml:"do"`
}

// Phase says when a fault is injected: on the request, or on the response.
type Phase uint8

// The phases.
const (
	OnRequest  Phase = iota // the broker never sees the request or the acknowledgement
	OnResponse              // the broker has applied the request, but the client is told something else
)

// String returns the phase as it is written in scenarios.
func (p Phase) String() string { return [...]string{"request", "response"}[p] }

// Match selects what a rule affects. Fields that are not set match everything. If a field has several values, one of
// them must match.
type Match struct {
	API              []API             `yaml:"api" single:"ok" help:"Kafka API names, as in ShareGroupHeartbeat or Produce; the default is ShareFetch and ShareAcknowledge; most acknowledgements are part of a ShareFetch"`
	Acknowledgements presence          `yaml:"acknowledgements" default:"any" one:"any,some,none" help:"requests with acknowledgements (some), without (none), or both (any)"`
	Group            []pattern.Pattern `yaml:"group" single:"ok" help:"share groups; * matches any text"`
	Topic            []pattern.Pattern `yaml:"topic" single:"ok" help:"names or ids of topics"`
	Partitions       []int32           `yaml:"partitions" single:"ok" min:"0" help:"partitions, as in [0, 2]"`
	Offsets          *match.Offsets    `yaml:"offsets" help:"offsets, as in 1000..2000; a range includes both ends"`
	Type             []match.Type      `yaml:"type" single:"ok" one:"gap,accept,release,reject,renew" help:"types of acknowledgement"`
	ClientID         []pattern.Pattern `yaml:"client_id" single:"ok" help:"client ids"`
	Member           []pattern.Pattern `yaml:"member" single:"ok" help:"member ids"`
	Principal        []pattern.Pattern `yaml:"principal" single:"ok" help:"authenticated users, as in User:alice"`
	Source           []pattern.Network `yaml:"source" single:"ok" help:"IP addresses and networks of the client"`
	DeliveryCount    *match.Counts     `yaml:"delivery_count" help:"delivery attempts, as in 2, 1..3 or any; the default is 1, because a record that keeps failing reaches its delivery limit"`
	Everything       bool              `yaml:"everything" help:"must be true in a rule that names no group, topic or client, because it affects everyone"`
}

// toSelector returns the conditions that fault rules have in common with the rules policy.
func (m *Match) toSelector() *match.Selector {
	return &match.Selector{
		Group:         m.Group,
		Topic:         m.Topic,
		Partitions:    m.Partitions,
		Offsets:       m.Offsets,
		Type:          m.Type,
		ClientID:      m.ClientID,
		Member:        m.Member,
		Principal:     m.Principal,
		Source:        m.Source,
		DeliveryCount: m.DeliveryCount,
	}
}

type presence uint8

const (
	acksPresent presence = iota + 1
	acksAbsent
)

// matchesEveryone reports whether the rule matches every group, topic and client.
func (m *Match) matchesEveryone() bool {
	for _, list := range [][]pattern.Pattern{m.Group, m.Topic, m.ClientID, m.Member, m.Principal} {
		for _, p := range list {
			if strings.Trim(string(p), "*") != "" {
				return false
			}
		}
	}
	return m.Source == nil
}

// hasRecordConditions reports whether the rule applies only to some of the records that a request acknowledges.
func (m *Match) hasRecordConditions() bool {
	return m.Topic != nil || m.Partitions != nil || m.Offsets != nil || m.Type != nil
}

// When says how often a rule injects its fault. If none of the first five fields is set, it does so at every match.
type When struct {
	Once        bool    `yaml:"once" help:"only the first time"`
	Nth         int     `yaml:"nth" min:"1" help:"only the nth time"`
	Every       int     `yaml:"every" min:"1" help:"every nth time"`
	First       int     `yaml:"first" min:"1" help:"the first n times"`
	Probability chance  `yaml:"probability" help:"probability of a fault, as in 0.05"`
	Between     *period `yaml:"between" help:"time window, as in 10s..5m, counted from the start of the scenario"`
	Times       int     `yaml:"times" min:"1" help:"at most this many faults"`
}

// Do says what happens. An error can be combined with a delay.
type Do struct {
	Error         errorCode     `yaml:"error" help:"name of the error for the acknowledgements of a partition; with other APIs, for a partition, topic or group"`
	TopLevelError errorCode     `yaml:"top_level_error" help:"name of the error for the whole request"`
	FetchError    errorCode     `yaml:"fetch_error" help:"name of the error for the fetch of a partition, in a ShareFetch; its acknowledgements keep their results"`
	Delay         time.Duration `yaml:"delay" min:"0s" max:"1m" help:"delay the request or its response, and everything after it on the connection; at most half of the remaining lock time"`
	Jitter        time.Duration `yaml:"jitter" min:"0s" max:"1m" help:"add a random delay of up to this duration"`
	Disconnect    bool          `yaml:"disconnect" help:"close the connection before the request is forwarded, or instead of sending the response"`
	Hold          time.Duration `yaml:"hold" min:"1ms" max:"1m" help:"hold the request until this long after the locks of its records have expired"`
	Cut           int           `yaml:"cut" min:"1" help:"close the connection after this many bytes of the response"`
	NoAnswer      time.Duration `yaml:"no_answer" min:"1ms" max:"5m" help:"send nothing for this long, then close the connection"`
	Force         bool          `yaml:"force" help:"allow an error that brokers do not send here, with a warning"`
}

// faultKeys returns the keys that make something fail. A delay alone is no failure.
func (d *Do) faultKeys() (all []string) {
	for _, f := range []struct {
		name string
		is   bool
	}{
		{"error", d.Error.name != ""}, {"top_level_error", d.TopLevelError.name != ""}, {"disconnect", d.Disconnect},
		{"hold", d.Hold > 0},
		{"cut", d.Cut > 0}, {"no_answer", d.NoAnswer > 0}, {"fetch_error", d.FetchError.name != ""},
	} {
		if f.is {
			all = append(all, f.name)
		}
	}

	return all
}

// Validate implements settings.Validator.
func (w *When) Validate(errs *settings.Mistakes, key string) {
	keysSet := 0
	for _, name := range []string{"once", "nth", "every", "first", "probability"} {
		if errs.Written(settings.Join(key, name)) {
			keysSet++
		}
	}
	if keysSet > 1 {
		errs.Add(key, "has more than one of once, nth, every, first and probability",
			"keep one; between and times work with each of them")
	}
}

// Validate implements settings.Validator.
func (r *Rule) Validate(errs *settings.Mistakes, key string) {
	if r.Name == "" && !errs.Has(key+".name") {
		errs.Add(key, "the rule has no name", "write one: the audit log names the rule of each fault")
	}
	if errs.Has(key) {
		return
	}

	do := key + ".do"
	d := &r.Do
	faults := d.faultKeys()
	injectsError := d.Error.name != "" || d.TopLevelError.name != ""
	switch {
	case len(faults) == 0 && d.Delay == 0:
		errs.Add(key, "the rule does nothing",
			"write do: {error: INVALID_RECORD_STATE}; or top_level_error, fetch_error, delay, disconnect, hold, cut, no_answer")
	case len(faults) > 1:
		errs.Add(do, "there is more than one fault: "+strings.Join(faults, ", "), "keep one; delay goes with an error")
	case r.hasFetchError():
		r.validateFetchError(errs, key)
		return
	case d.Delay > 0 && len(faults) > 0 && !injectsError:
		errs.Add(do+".delay", "a delay cannot be combined with "+faults[0], "remove one of them")
	case d.Hold > 0 && r.Phase != OnRequest:
		errs.Add(do+".hold", "holding a response has no effect on locks", "write phase: request")
	case d.Hold > 0 && r.Match.Acknowledgements == acksAbsent:
		errs.Add(do+".hold", "there is no lock to wait for", "write match: {acknowledgements: some}")
	case (d.Cut > 0 || d.NoAnswer > 0) && r.Phase != OnResponse:
		errs.Add(do+"."+faults[0], "works only on responses", "write phase: response")
	case d.Force && !injectsError:
		errs.Add(do+".force", "there is no error to force", "remove it, or write error or top_level_error")
	case d.Jitter > 0 && d.Delay == 0:
		errs.Add(do+".jitter", "there is no delay", "write delay as well")
	case d.Error.name != "" && r.Match.Acknowledgements == acksAbsent:
		errs.Add(key+".match.acknowledgements",
			"error needs acknowledgements, and the rule matches only requests without any",
			"remove it, or write top_level_error")
	case slices.Equal(r.Match.API, []API{ShareGroupHeartbeat}) &&
		(r.Match.hasRecordConditions() || r.Match.Acknowledgements == acksPresent):
		errs.Add(key+".match", "a heartbeat has no acknowledgements",
			"remove acknowledgements, topic, partitions, offsets and type")
	case r.Match.Acknowledgements == acksAbsent && r.Match.hasRecordConditions():
		errs.Add(key+".match.acknowledgements", "topic, partitions, offsets and type need acknowledgements",
			"remove it, or those")
	}

	r.checkKeysFitAPIs(errs, key)
	r.checkErrorCode(errs, do+".error", d.Error, false)
	r.checkErrorCode(errs, do+".top_level_error", d.TopLevelError, true)
}

// defaultAPIs lists the APIs that a rule affects if it names none.
var defaultAPIs = []API{ShareAcknowledge, ShareFetch}

func (r *Rule) checkErrorCode(errs *settings.Mistakes, key string, e errorCode, topLevel bool) {
	if e.name == "" {
		return
	}

	for _, api := range r.Match.apisOrDefault() {
		problem, hint := explainUninjectableError(e, api, r.Phase, topLevel)
		if problem == "" && !r.Do.Force {
			problem, hint = explainUnrealisticError(e, api, r.Phase, topLevel)
			hint += "; force: true allows it anyway"
		}
		if problem != "" {
			errs.Add(key, problem, hint)
			return
		}
	}
}

func (m *Match) apisOrDefault() []API {
	if m.API == nil {
		return defaultAPIs
	}
	return m.API
}
