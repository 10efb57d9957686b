package findings

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// This file finds the keys of a rule that select some members of a group, and no others.

// selectorKind is a way to select members.
type selectorKind struct {
	key        string
	valueOf    func(*ledger.Member) string // "" if the member cannot be selected in this way
	perSidecar bool                        // the rule also names the member's proxy, which must be a sidecar
	caveat     string
}

var memberIDSelector = selectorKind{
	key:     "member",
	valueOf: func(m *ledger.Member) string { return m.ID },
	caveat:  "The rule matches the member id, so it no longer applies once the consumer restarts.",
}

// selectorKinds has the ways to select a member. Those that outlast a restart come first.
var selectorKinds = []selectorKind{
	{key: "proxy", valueOf: func(m *ledger.Member) string { return m.Client.Proxy }, perSidecar: true},
	{key: "client_id", valueOf: func(m *ledger.Member) string { return m.Client.ID }, perSidecar: true},
	{key: "client_id", valueOf: func(m *ledger.Member) string { return m.Client.ID }},
	{key: "source", valueOf: remoteAddressOf,
		caveat: "The rule matches an IP address, which another pod may get later."},
	{key: "principal", valueOf: func(m *ledger.Member) string { return m.Principal }},
	memberIDSelector,
}

func remoteAddressOf(m *ledger.Member) string {
	if host, err := netip.ParseAddr(m.Host); err != nil || host.IsLoopback() || host.Zone() != "" {
		return ""
	}
	return m.Host
}

// memberSelector has the keys of a rule that select some members. The zero value selects the whole group.
type memberSelector struct {
	selectorKind
	values  []string // sorted
	sidecar string   // only with perSidecar
}

// selectorFor returns the selector of this kind that matches all of some members, if there is one.
func (k selectorKind) selectorFor(members []*ledger.Member) (s memberSelector, ok bool) {
	s = memberSelector{selectorKind: k}
	if k.perSidecar {
		s.sidecar = members[0].Client.Proxy
	}

	for _, m := range members {
		// A gateway may get other members at any time.
		isBehindSidecar := isOnLoopback(m) && m.Client.Proxy == s.sidecar && isLiteralPattern(s.sidecar)
		if !isLiteralPattern(k.valueOf(m)) || (k.perSidecar && !isBehindSidecar) {
			return memberSelector{}, false
		}
		s.values = append(s.values, k.valueOf(m))
	}

	slices.Sort(s.values)
	s.values = slices.Compact(s.values)
	return s, true
}

func (s *memberSelector) matches(m *ledger.Member) bool {
	return slices.Contains(s.values, s.valueOf(m)) && (!s.perSidecar || m.Client.Proxy == s.sidecar)
}

func (s *memberSelector) toYAML() string {
	var keys []string
	if s.perSidecar && s.key != "proxy" {
		keys = append(keys, formatMatchKey("proxy", s.sidecar))
	}

	if len(s.values) == 1 {
		keys = append(keys, formatMatchKey(s.key, s.values[0]))
	} else if len(s.values) > 1 {
		var quoted []string
		for _, value := range s.values {
			quoted = append(quoted, fmt.Sprintf("%q", value))
		}
		keys = append(keys, fmt.Sprintf("%s: [%s]", s.key, strings.Join(quoted, ", ")))
	}
	return strings.Join(keys, ", ")
}

func isOnLoopback(m *ledger.Member) bool {
	host, err := netip.ParseAddr(m.Host)
	return err == nil && host.IsLoopback()
}

// formatMatchKey returns a key of a match that selects just one value, or "" if there is none.
func formatMatchKey(name, value string) string {
	if !isLiteralPattern(value) {
		return ""
	}
	return fmt.Sprintf("%s: %q", name, value)
}

// isLiteralPattern reports whether a name from the log is a pattern for itself alone. A pattern has no escape, and the
// log may have cut a long name, or replaced bytes that are no text.
func isLiteralPattern(value string) bool {
	const longest = 249
	odd := strings.ContainsAny(value, "*?"+string(utf8.RuneError)) || quoteIfUnprintable(value) != value
	return !odd && value != "" && value != ledger.Others && len(value) <= longest
}

func hasLeft(v *ledger.View, m *ledger.Member) bool { return v.IsGone(m) || v.IsUnlisted(m) }

// isPredecessor reports whether a member had gone before another one began under the same names. The threads of a pod
// can share these names, too, but they work at the same time.
func isPredecessor(v *ledger.View, m, of *ledger.Member) bool {
	hasSameNames := m.Client == of.Client && m.Host == of.Host
	return hasSameNames && m.ID != of.ID && v.IsGone(m) && m.LastSeen <= of.FirstSeen
}

// findExclusiveSelector returns keys that select the present ones of some members, and no other member of their group.
// It prefers a single value to a list.
func findExclusiveSelector(v *ledger.View, suspects []*ledger.Member) (s memberSelector, found bool) {
	present := slices.DeleteFunc(slices.Clone(suspects), func(m *ledger.Member) bool { return hasLeft(v, m) })
	keepsRestarting := false
	if len(present) == 0 {
		present = suspects
		keepsRestarting = slices.ContainsFunc(suspects, func(m *ledger.Member) bool {
			return isPredecessor(v, suspects[0], m)
		})
	}

	kinds := selectorKinds
	if mayHaveUnreadMembers(v, suspects[0].Group) {
		byID := memberIDSelector
		byID.caveat += " Without --topic, the report may find a rule that outlasts a restart."
		kinds = []selectorKind{byID}
	}

	var lists []memberSelector
	for _, kind := range kinds {
		s, ok := kind.selectorFor(present)
		switch {
		case !ok || selectsOtherMembers(v, suspects, &s):
		case len(s.values) == 1:
			return s, true
		case !keepsRestarting: // or else the list has only names of the past
			lists = append(lists, s)
		}
	}

	if len(lists) == 0 {
		return memberSelector{}, false
	}
	return lists[0], true
}

// mayHaveUnreadMembers reports whether the choice of a topic may have left out members of a group. A rule for fetches
// applies to all topics.
func mayHaveUnreadMembers(v *ledger.View, group string) bool {
	if v.Options.Topic == "" {
		return false
	}
	listed, known := brokerListedMembers(v, group)
	isUnread := func(m sharelag.Member) bool { return !hasMember(v.ByGroup[group], m.ID) }
	return !known || slices.ContainsFunc(listed, isUnread)
}

// selectsOtherMembers also counts members that have gone, because they may return, and those that only the brokers
// know.
func selectsOtherMembers(v *ledger.View, suspects []*ledger.Member, s *memberSelector) bool {
	servesOtherHosts := func(m *ledger.Member) bool { return m.Client.Proxy == s.sidecar && !isOnLoopback(m) }
	if s.perSidecar && slices.ContainsFunc(v.Members, servesOtherHosts) { // it is a gateway after all
		return true
	}

	group := suspects[0].Group
	for _, m := range v.ByGroup[group] {
		isSuspect := func(suspect *ledger.Member) bool { return m.ID == suspect.ID || isPredecessor(v, m, suspect) }
		if s.matches(m) && !slices.ContainsFunc(suspects, isSuspect) {
			return true
		}
	}

	listed, _ := brokerListedMembers(v, group)
	return s.key == "client_id" && !s.perSidecar && slices.ContainsFunc(listed, func(m sharelag.Member) bool {
		return slices.Contains(s.values, m.ClientID) && !hasMember(v.ByGroup[group], m.ID)
	})
}
