package rules

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// This file is for --wait. A record that is no longer locked does not prove that the work on it has ended.

const (
	drainTimeout = 2 * time.Minute
	// restartGracePeriod is how long members may still work on what an earlier run of a proxy has delivered. Brokers
	// allow no longer lock by default.
	restartGracePeriod = time.Minute
)

// trackHeldRecords remembers the runs that have not been seen to finish, because a later run knows nothing of their
// records.
func (w *rolloutWatch) trackHeldRecords(p proxy) {
	earlier, held := w.holding[p.name]
	if p.status == nil || (held && !earlier.status.Started.Equal(p.status.Started)) {
		return
	}
	delete(w.holding, p.name)
	for _, g := range p.status.Groups {
		if g.Held != nil && !g.Held.IsEmpty() && anyRulePauses(w.change.addedRules(), g.Name, p.name) {
			w.holding[p.name] = p
		}
	}
}

// mayHoldRecordsFromBeforeStart reports whether members may still have records from before the start of a proxy.
func (w *rolloutWatch) mayHoldRecordsFromBeforeStart(p *proxy) bool {
	age := time.Since(p.status.Started)
	groups := w.pausedGroups(p)
	isBusy := func(g proxystatus.Group) bool { return g.Held != nil && g.Held.NoFetch }
	awaitsHeartbeat := len(groups) == 0 && time.Since(w.activeAt) < startOffsetsTimeout // only that shows a busy member
	return age < restartGracePeriod && (p.wasKilled || awaitsHeartbeat || slices.ContainsFunc(groups, isBusy))
}

// notDrainedReason returns why a proxy is not known to be drained, as a phrase that follows its name, or "".
func (w *rolloutWatch) notDrainedReason(p *proxy) string {
	if !w.change.affectsProxy(p.name) {
		return ""
	}
	if reason := w.notActiveReason(p); reason != "" {
		return reason
	}

	for _, g := range w.pausedGroups(p) {
		if g.Held != nil && !g.Held.IsEmpty() {
			return describeHeldRecords(g.Held)
		}
	}

	if w.mayHoldRecordsFromBeforeStart(p) {
		return "has only just started, and members may still have records from before"
	}
	return ""
}

func describeHeldRecords(held *proxystatus.Held) string {
	var holders []string
	for _, h := range held.Holders {
		if h.Records > 0 {
			holders = append(holders, fmt.Sprintf("%d by the client %s (member %s), for %v",
				h.Records, h.ClientID, h.MemberID, time.Since(h.Since).Round(time.Second)))
		} else if held.Records == 0 {
			return fmt.Sprintf("has the client %s (member %s), which has lost records with their lock or its connection, and may still work on them",
				h.ClientID, h.MemberID)
		}
	}

	if holders == nil {
		return "has a fetch from before the pause at a broker, which may still deliver"
	}
	return fmt.Sprintf("has held records, %d in all: %s", held.Records, strings.Join(holders, "; "))
}

// isHeldStateUnknown reports whether a proxy may have members that hold records, and does not say so.
func (w *rolloutWatch) isHeldStateUnknown(p *proxy) bool {
	return p.status == nil || (!p.status.NamesAllGroups() && len(w.pausedGroups(p)) == 0)
}

// unresponsiveProxiesLikelyAffected is about the unresponsive proxies that are not known to serve the group. Any of
// them may have got a member of it since. It returns those for which that is likely, and warns of the others.
func (w *rolloutWatch) unresponsiveProxiesLikelyAffected() (likely []string) {
	var others []string
	for _, id := range slices.Sorted(maps.Keys(w.unresponsive)) {
		p := w.unresponsive[id]
		switch {
		case !w.change.affectsProxy(p.name), slices.ContainsFunc(w.latest, func(known proxy) bool {
			return known.id == id
		}):
		case p.isGroupListIncomplete(), slices.ContainsFunc(w.latest, p.isReplicaOf), w.mayShareRulesFile(&p):
			likely = append(likely, p.name)
		default:
			others = append(others, p.name)
		}
	}

	if others != nil {
		w.out.warnOnce("not checked: %s, silent and with other groups. A member that has begun to use it since can still get records",
			joinFirstNames(others))
	}
	return likely
}

// mayShareRulesFile reports whether an unresponsive proxy has had the same rules. An empty file says nothing about a
// pod of another workload, because all applications begin with one.
func (w *rolloutWatch) mayShareRulesFile(p *proxy) bool {
	last := proxy{status: p.lastStatus}
	return last.hasRulesChecksum(w.before.Checksum()) && (len(w.before.Rules) > 0 || roster.WorkloadOf(p.name) == "")
}

func (w *rolloutWatch) awaitDrain() error {
	w.out.Drained = new(false)
	w.retryProxiesWithoutStatus()
	holding := w.pollUntilNonePending(cmp.Or(w.timeout, drainTimeout), w.notDrainedReason, func([]string) {})

	var drained, unknown, silent []string
	for _, p := range w.latest {
		w.addHeldRecordsToResult(&p)
		switch reason := w.notDrainedReason(&p); {
		case !w.change.affectsProxy(p.name):
		case reason != "" && w.responded[p.id]:
			w.out.printUnlessJSON("%s %s.", term.Visible(p.name), term.Visible(reason))
		case p.unresponsive:
			silent = append(silent, p.name)
		case w.isHeldStateUnknown(&p):
			unknown = append(unknown, p.name)
		default:
			drained = append(drained, p.name)
		}
	}

	silent = append(silent, w.unresponsiveProxiesLikelyAffected()...)
	const but = "the file has the pause, but "
	switch {
	case w.undone:
		return errors.New("another edit of the file has ended the pause")
	case w.change.hasExpired():
		return errors.New("the pause has ended before the members were known to hold nothing (choose a longer --for)")
	case holding != nil:
		return fmt.Errorf(but+"records may still be held on %s (--timeout waits longer)", joinFirstNames(holding))
	case unknown != nil:
		return fmt.Errorf(but+"%s does not report what its members hold", joinFirstNames(unknown))
	case len(w.holding) > 0:
		return fmt.Errorf(but+"%s has ended while its members held records, so they may still be at work",
			joinFirstNames(slices.Sorted(maps.Keys(w.holding))))
	case silent != nil && !w.force:
		return fmt.Errorf(but+"%s may still deliver, unless it is gone (if you know that it is, add --force)",
			joinFirstNames(silent))
	case len(w.gaps) > 0:
		return fmt.Errorf(but+"not all proxies have reported what their members hold: %s", w.gaps[0])
	case drained == nil:
		return errors.New(but +
			"no proxy that it selects has reported what its members hold (name them with --admin or --from)")
	case !w.hasShareGroup() && !w.force:
		return errors.New(but + "no proxy is known to have that group (check its name, or add --force)")
	}

	w.out.Drained = new(true)
	switch {
	case !w.hasShareGroup():
		w.out.printUnlessJSON("No share group of that name has a member on %s, so there was nothing to wait for.",
			joinFirstNames(drained))
	case w.hasLoneProxy():
		w.out.printUnlessJSON("No member holds a record of the group on this proxy.")
	default:
		w.out.printUnlessJSON("No member holds a record of the group on %s.", joinFirstNames(drained))
	}
	return nil
}

// addHeldRecordsToResult adds to the result what a proxy says its members hold.
func (w *rolloutWatch) addHeldRecordsToResult(p *proxy) {
	for _, g := range w.pausedGroups(p) {
		if i := slices.IndexFunc(w.out.Proxies, func(r proxyResult) bool { return r.Name == p.name }); i >= 0 {
			w.out.Proxies[i].Held = g.Held
		}
	}
}
