package live

import (
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// Outage says that the page no longer hears from its source, so its facts are not current.
type Outage struct {
	Source string    // in words, such as "the audit topic"
	Since  time.Time // when the page last heard from it
	// IsCatchingUp says that the source responds again, but has not delivered all that happened meanwhile.
	IsCatchingUp bool
}

// describe returns the outage as sentences.
func (o *Outage) describe() string {
	since := o.Since.Local().Format(time.TimeOnly)
	if o.IsCatchingUp {
		return fmt.Sprintf("This page is catching up with %s after an outage that began at %s. "+
			"The checks continue when the proxies have sent the audit events of that time.", o.Source, since)
	}
	return fmt.Sprintf("Outage: no response from %s since %s. Check the brokers, and the connection to them.",
		o.Source, since)
}

// outageView is an Outage for the page. It is empty if there is none.
type outageView struct {
	Since        int64  `json:"since,omitempty"` // in milliseconds
	IsCatchingUp bool   `json:"catching_up,omitempty"`
	Unreached    string `json:"unreached,omitempty"` // see Config
}

func (c *Config) outageView(o *Outage) outageView {
	switch {
	case o != nil:
		return outageView{Since: o.Since.UnixMilli(), IsCatchingUp: o.IsCatchingUp}
	case c.Unreached != nil:
		return outageView{Unreached: c.Unreached()}
	}
	return outageView{}
}

// notes returns the note that comes before all others, or none if o is nil.
func (o *Outage) notes() []Note {
	if o == nil {
		return nil
	}
	return []Note{{Kind: "outage", Text: o.describe()}}
}

// currentOutage returns the outage, or nil.
func (c *Config) currentOutage() *Outage {
	if c.Outage == nil {
		return nil
	}
	return c.Outage()
}

// withholdVerdicts replaces the verdicts of a report that was made during an outage. Such a report sees only a part of
// what happened, so it would blame members and proxies for the rest. before is the last report without the outage.
func withholdVerdicts(r, before *findings.Report, o *Outage) {
	r.Findings = findingsDuringOutage(r, before, o)

	// Only the brokers know the groups without audit events, and those groups must not vanish.
	hasRow := map[string]bool{}
	for i := range r.Topics {
		hasRow[r.Topics[i].Group] = true
	}
	for _, t := range before.Topics {
		if !hasRow[t.Group] {
			t.Lag = nil
			t.OldestWaitingMs = 0
			r.Topics = append(r.Topics, t)
		}
	}

	r.Checks = map[findings.Question]findings.CheckResult{}
	reasons := map[findings.Question]string{}
	for _, question := range findings.Questions {
		r.Checks[question] = findings.NotChecked
		reasons[question] = o.describe()
	}
	for i := range r.Topics {
		r.Topics[i].Checks = r.Checks
		r.Topics[i].Reasons = reasons
		r.Topics[i].HasEvidence = nil
	}
}

// findingsDuringOutage returns what is stated about brokers and limits now, and the other findings as they were before.
func findingsDuringOutage(r, before *findings.Report, o *Outage) []findings.Finding {
	isStated := func(f *findings.Finding) bool {
		// This needs no audit event. But after an outage, members need time to rejoin.
		lacksMembers := f.Causes[findings.CauseNoMembers] > 0 && !o.IsCatchingUp
		return lacksMembers || f.Kind == findings.Limited || (f.Kind == findings.Broker && f.Basis == findings.Seen)
	}

	kept := slices.DeleteFunc(r.Findings, func(f findings.Finding) bool { return !isStated(&f) })
	for _, f := range before.Findings {
		hasLag := func(t findings.Topic) bool {
			return t.Group == f.Group && t.Topic == f.Topic && t.Lag != nil && *t.Lag > 0
		}
		wasBehind := f.Kind == findings.Behind && !isStated(&f) && f.Since.Before(o.Since)
		if wasBehind && slices.ContainsFunc(r.Topics, hasLag) { // the brokers of the records still respond
			kept = append(kept, f)
			continue
		}

		// An outage is noticed some seconds late, so the last report can already have its effects.
		mayBeEffect := f.Kind == findings.Behind || f.Since.After(o.Since)
		isRestated := func(now findings.Finding) bool {
			return now.Kind == f.Kind && now.Group == f.Group && now.Topic == f.Topic
		}
		lackedMembers := f.Causes[findings.CauseNoMembers] > 0 && f.Since.Before(o.Since) && !slices.ContainsFunc(kept, isRestated)
		if (isStated(&f) || mayBeEffect) && !lackedMembers {
			continue
		}
		if f.Ongoing {
			f.Ongoing = false
			f.EndUnknown = true
			f.Until = o.Since
		}
		kept = append(kept, f)
	}
	return kept
}
