package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file says what a change has achieved. It claims only what a proxy has confirmed.

// reportOutcome follows a change that no proxy is known to lack. updated has the proxies that have confirmed it.
func (w *rolloutWatch) reportOutcome(updated []string) {
	const unknown = "it is not known whether the change is active"
	switch {
	case updated == nil:
		w.doubt = "No proxy could be asked, so " + unknown + "."
		return
	case !slices.ContainsFunc(updated, w.change.affectsProxy):
		w.doubt = fmt.Sprintf("No proxy that the rule selects could be asked, so %s. The change has reached %s.",
			unknown, joinFirstNames(updated))
		return
	case !w.isServedByAny(updated) && !w.isConfirmedByAll(updated):
		w.doubt = fmt.Sprintf(
			"No proxy that is known to serve the group has responded, so %s. The change has reached %s.",
			unknown, joinFirstNames(updated))
		return
	}

	limitsFetches := slices.ContainsFunc(w.change.addedRules(), (*rules.Rule).LimitsFetches)
	if limitsFetches && !w.hasShareGroup() {
		w.out.warnOnce("no proxy is known to have such a share group. %s", onlyShareGroups)
	}

	w.out.InForce = true
	effect := w.describeEffect(updated)
	if w.hasLoneProxy() {
		w.out.printUnlessJSON("%s", cmp.Or(effect, "The change is active."))
	} else {
		w.out.printUnlessJSON("%s", strings.TrimSpace(fmt.Sprintf("Active on %s. %s", joinFirstNames(updated), effect)))
	}

	if w.initial.oneOnly && effect != "" {
		w.out.printUnlessJSON(
			"Only this proxy has confirmed that. If the group also uses other proxies, check them with --from or --configmap.")
	}

	w.reportSlowStart(updated)
	for _, e := range w.change.add {
		if e.DryRun {
			w.out.printUnlessJSON(
				"The rule %s is a dry run, which changes nothing. Add it again without dry_run to let it act.", e.Name)
		}
	}

	if !w.isConfirmedByAll(updated) {
		w.doubt = w.describeUnconfirmed(updated)
	}
}

// hasLoneProxy reports whether only one proxy is known, so that messages need not name it.
func (w *rolloutWatch) hasLoneProxy() bool {
	return len(w.initial.proxies) == 1 && len(w.latest) == 1 && len(w.gaps) == 0
}

func (w *rolloutWatch) unconfirmedProxies(updated []string) (names []string) {
	for _, p := range w.latest {
		if !slices.Contains(updated, p.name) && w.change.affectsProxy(p.name) {
			names = append(names, p.name)
		}
	}
	return names
}

func (w *rolloutWatch) isConfirmedByAll(updated []string) bool {
	return len(w.gaps) == 0 && w.unconfirmedProxies(updated) == nil
}

// hasShareGroup reports whether some proxy is known to serve a group of the change.
func (w *rolloutWatch) hasShareGroup() bool {
	return slices.ContainsFunc(w.latest, func(p proxy) bool {
		return slices.ContainsFunc(p.groups, w.change.affectsGroup)
	})
}

// isServedByAny reports whether one of some proxies is known to serve a group of the change. The proxies of other
// applications may share the rules file, and confirm a rule that never applies to them.
func (w *rolloutWatch) isServedByAny(names []string) bool {
	return slices.ContainsFunc(w.latest, func(p proxy) bool {
		isSelected := slices.Contains(names, p.name) && w.change.affectsProxy(p.name)
		return isSelected && slices.ContainsFunc(p.groups, w.change.affectsGroup)
	})
}

func (w *rolloutWatch) describeUnconfirmed(updated []string) string {
	others := cmp.Or(joinFirstNames(w.unconfirmedProxies(updated)), "other proxies")
	return fmt.Sprintf("The change is confirmed only on %s. Members behind %s may still have the earlier rules.",
		joinFirstNames(updated), others)
}

// describeEffect returns a sentence about the members, or "".
func (w *rolloutWatch) describeEffect(updated []string) string {
	switch {
	case w.change.resumes != nil:
		return w.describeResume(updated)
	case w.successText == "", !w.isConfirmedByAll(updated):
		return ""
	case !w.isServedByAny(updated):
		return "The rule is active, but no proxy that was asked is known to have a member of the group."
	}
	return w.successText
}

// describeResume says "resumed" only if every proxy has the change, and nothing else pauses the members.
func (w *rolloutWatch) describeResume(updated []string) string {
	target := w.change.resumes
	subject := "Group " + term.Visible(target.Group)
	if target.Pod != "" {
		subject = "Pod " + term.Visible(target.Pod) + " of group " + term.Visible(target.Group)
	}

	switch {
	case len(w.out.StillPausedBy) > len(w.removals):
		return fmt.Sprintf("%s is not resumed: it still has members paused by %s.",
			subject, joinFirstNames(w.out.StillPausedBy))
	case len(w.change.remove) == 0 && w.change.noSlowStart == nil:
		return "There was no pause to remove."
	case len(w.change.remove) == 0:
		return ""
	case !w.isConfirmedByAll(updated):
		return "The pause may continue on the proxies that were not checked."
	case slices.ContainsFunc(w.latest, w.mayStillPause):
		return "The pause is removed, but some members may not receive records yet: see ackproxy status."
	case w.removals != nil:
		return fmt.Sprintf("%s is resumed, except for the members that %s %s.", subject, joinFirstNames(w.removals),
			english.OneOrMany(len(w.removals), "has removed", "have removed"))
	}

	return subject + " is resumed."
}

// mayStillPause ignores the removed rules themselves, because a status can list their pauses for a moment longer.
func (w *rolloutWatch) mayStillPause(p proxy) bool {
	target := w.change.resumes
	if p.status == nil || (target.Pod != "" && p.name != target.Pod) {
		return false
	}
	return p.status.PausedOmitted > 0 || slices.ContainsFunc(p.status.Paused, func(pause proxystatus.Pause) bool {
		isRemoved := pause.Reason == event.ReasonRule && slices.Contains(w.out.Removed, pause.Rule)
		return pause.Group == target.Group && !isRemoved && !slices.Contains(w.removals, pause.Rule)
	})
}
