package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
)

// allFaults takes a good hour.
var allFaults = []string{
	"none", "silent:1+proxy-restart", "silent:2", "silent:3", "frozen:3", "killed:2", "moved:1", "blip:3", "rolling-restart", "min-isr:1", "quota",
	"packet-loss", "nat-idle", "nat-reset", "dns", "replica-lost", "proxy-kill", "deploy", "scale-to-zero", "backfill", "new-rules",
	"pause", "pause+backfill", "rate", "fit-lock", "fit-lock+backfill",
	"burst", "spool-lost", "hang", "no-start", "brokers-down",
	"silent:2+proxy-restart", "silent:3+proxy-kill", "nat-idle+frozen:3", "nat-idle-45s+frozen:3", "packet-loss+killed:2", "dns+blip:3",
	"frozen:1", "frozen:2", "killed:1", "killed:3", "moved:2", "blip:1", "min-isr:3", "silent:1", "blip:2", "moved:3",
}

// maxFailover is how long a fault waits for members that have not recovered. librdkafka can wait a minute for each broker in turn.
const maxFailover = 200 * time.Second

func faultHelp() string {
	text := "Faults. Each broker N leads a partition of the records, and a third of the audit topic. Broker 1 is also the only\n" +
		"bootstrap broker of some members and sidecars, 2 is the coordinator, and 3 leads the dead-letter topic.\n"
	for _, f := range faults {
		if f.ofBroker {
			f.name += ":N"
		}
		text += fmt.Sprintf("  %-16s %s\n", f.name, f.help)
	}
	return text
}

// injection is a fault with its target.
type injection struct {
	fault
	label  string // as the user has written it
	broker int
}

func parseInjection(label string) (injection, error) {
	name, id, hasID := strings.Cut(label, ":")
	i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
	broker, _ := strconv.Atoi(id) // 0 is refused below
	if i < 0 || faults[i].ofBroker != hasID || hasID && (broker < 1 || broker > brokers) {
		return injection{}, fmt.Errorf("there is no fault %q\n%s", label, faultHelp())
	}
	return injection{faults[i], label, broker}, nil
}

// step has faults that add up: each begins when the one before it has had its time, and all end together.
type step []injection

// String returns the step as the flag -faults takes it.
func (s step) String() string {
	var labels []string
	for _, f := range s {
		labels = append(labels, f.label)
	}
	return strings.Join(labels, "+")
}

func parsePlan(text string, seed uint64) (plan []step, err error) {
	for labels := range strings.SplitSeq(text, ",") {
		var s step
		for label := range strings.SplitSeq(labels, "+") {
			one, err := parseInjection(strings.TrimSpace(label))
			if err != nil {
				return nil, err
			}
			s = append(s, one)
		}
		plan = append(plan, s)
	}
	if seed != 0 {
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	}
	return plan, nil
}

// period is the time of one row of the table.
type period struct {
	name     string
	measure  measure
	from, to time.Time
	stuck    []string // the members that could have recovered while the fault lasted, and have not
	attempt  attempt
}

// mayStall reports whether a library can stall for as long as the faults last, with or without a proxy. librdkafka fetches from one
// broker at a time. While it waits a minute for one connection, the NAT forgets the others, also the new ones.
func (p period) mayStall(kind client.Kind) bool {
	return strings.HasPrefix(p.name, "nat-idle+frozen") && kind == client.Python
}

// control returns the pause that those of the proxied members are held against.
func (p period) control(direct pauses) time.Duration {
	if strings.HasPrefix(p.name, "nat-idle-45s+frozen") {
		return min(direct.median(), time.Minute) // direct members can stall, but keep-alive leaves the others one time-out
	}
	return direct.median()
}

func (p period) measureFor(kind client.Kind) measure {
	if p.mayStall(kind) {
		return againstNothing
	}
	return p.measure
}

// outage has the faults that have begun and not ended.
type outage struct {
	periods []period
	undos   []undo
	faults  []occurrence
}

// enter ends the present period, and begins the next.
func (o *outage) enter(name string, m measure) {
	log.Print(name)
	now := time.Now()
	if n := len(o.periods); n > 0 {
		o.periods[n-1].to = now
	}
	o.periods = append(o.periods, period{name: name, measure: m, from: now})
}

func (o *outage) last() *period { return &o.periods[len(o.periods)-1] }

func (r *rig) inject(ctx context.Context, o *outage, f injection) error {
	name, measure := f.label, f.measure
	if len(o.periods) > 0 {
		name = o.last().name + "+" + name
		if o.last().measure == onPurpose { // the members are still stopped
			measure = onPurpose
		}
	}
	o.enter(name, measure)
	o.faults = append(o.faults, occurrence{injection: f, from: time.Now()})
	end, err := f.start(r, ctx, f.broker)
	if end != nil {
		o.undos = append(o.undos, end)
	}
	return err
}

// heal ends all faults, and waits until brokers and members work as before.
func (r *rig) heal(ctx context.Context, o *outage) (err error) {
	if first := o.periods[0]; o.last().measure != first.measure {
		o.enter(first.name+" ends", first.measure)
	}
	for _, end := range slices.Backward(o.undos) {
		err = errors.Join(err, end())
	}
	err = errors.Join(err, r.restoreRoles(ctx), r.awaitMembers(ctx))
	o.last().to = time.Now()
	for _, f := range o.faults {
		f.to = o.last().to
		r.happened = append(r.happened, f)
	}
	return err
}

func (r *rig) runStep(ctx context.Context, s step) ([]period, error) {
	var o outage
	for _, f := range s {
		if err := r.inject(ctx, &o, f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.label, err)
		}
		if f.alert != "" {
			r.awaitAlert(ctx, f.alert, o.last().from)
		}
		due := time.Now().Add(f.lasts)
		// A time-out fails the rows of the stuck members, not the step.
		_ = await(ctx, max(maxFailover, f.lasts), "the members", func() bool {
			recovered := r.paused(ctx, due) == nil
			return time.Now().After(due) && (recovered || !f.failover)
		})
		if f.failover {
			o.last().stuck = r.paused(ctx, due)
		}
	}
	err := r.heal(ctx, &o)
	return o.periods, err
}
