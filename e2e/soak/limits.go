package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"time"
)

// savedUp is how much of its rate a member can save up, by the manual.
const savedUp = 2 * time.Second

// pauseMembers pauses all proxied groups. Its end fails if one of their members has got a record in the meantime.
func (r *rig) pauseMembers(context.Context, int) (undo, error) {
	return r.limitFetches("{pause: true}", func(*member, time.Duration) (least, most int) { return 0, 0 })
}

// limitRate lets each proxied member have a quarter of what is produced. Its end fails if one got more, or less than half of that.
func (r *rig) limitRate(context.Context, int) (undo, error) {
	perSecond := r.rate / 4
	return r.limitFetches(fmt.Sprintf("{rate_per_member: %g}", perSecond), func(m *member, span time.Duration) (least, most int) {
		proxies := 1
		if m.path == viaGateway {
			proxies = len(r.replicas) // each counts alone
		}
		least = int(perSecond * span.Seconds() / 2)
		most = proxies*int(perSecond*(span+savedUp).Seconds()) + brokers // a fetch can be under way at each broker
		return least, most
	})
}

// fitLock caps each proxied member by its pace. Its end fails if one got less than half of what is produced.
func (r *rig) fitLock(context.Context, int) (undo, error) {
	return r.limitFetches("{fit_lock: true}", func(_ *member, span time.Duration) (least, most int) {
		return int(r.rate * span.Seconds() / 2), math.MaxInt
	})
}

// limitFetches adds a rule for the fetches of each proxied group. Its end removes the rules, and holds the number of each
// member's deliveries against the bounds.
func (r *rig) limitFetches(do string, bounds func(*member, time.Duration) (least, most int)) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	if r.policies == nil {
		return nil, errors.New("with -from, the proxies have no rules")
	}
	r.fetchAction = do
	from := time.Now().Add(rulesTakeEffect)
	end := func() (err error) {
		span := time.Since(from)
		got := map[path][]int{}
		for _, m := range r.all {
			n := m.deliveriesSince(from)
			got[m.path] = append(got[m.path], n)
			if least, most := bounds(m, span); m.path != direct && (n < least || n > most) {
				err = errors.Join(err, fmt.Errorf("under %s, %s got %d records in %v, want %d to %d", do, m.ID, n, span.Round(time.Second), least, most))
			}
		}
		log.Printf("records of each member in %v under %s: %v", span.Round(time.Second), do, got)
		r.fetchAction = ""
		return errors.Join(err, r.storeRules())
	}
	return end, r.storeRules()
}

// fetchRules returns the lines of the rules file that limit fetches.
func (r *rig) fetchRules() (text string) {
	for _, m := range r.all {
		if r.fetchAction != "" && m.path != direct {
			text += fmt.Sprintf("- {name: limit-%s, match: {group: %[1]s, type: fetch}, do: %s}\n", m.Group, r.fetchAction)
		}
	}
	return text
}

func (m *member) deliveriesSince(from time.Time) (n int) {
	for _, e := range m.acks() {
		if e.At.After(from) {
			n++
		}
	}
	return n
}
