package findings

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/ranges"
)

// victim is a delivery whose member hung or crashed with the records, and never acknowledged them.
type victim struct {
	batch       *batch
	first, last int64
	crashed     bool
}

// poisoned finds the records of a topic that hang or crash whoever gets them. It adds the batches in which they came
// to v.poisonedBatches, because their members are not to blame.
func (v *view) poisoned(t *topic) (found []Finding) {
	victims := v.victims
	for _, c := range v.accounts[t] {
		for _, suspect := range c.mostAbandoned(victims[c.partition]) {
			own := slices.DeleteFunc(slices.Clone(victims[c.partition]), func(one victim) bool { return one.last < suspect.First || one.first > suspect.First })
			slices.SortFunc(own, func(a, b victim) int { return cmp.Compare(a.batch.acquired, b.batch.acquired) })
			if !v.blamesRecord(t, own, victims[c.partition]) {
				continue
			}
			for _, one := range own {
				v.poisonedBatches[one.batch] = true
			}
			during := v.spanOfEvents(t, own[0].batch.acquired, own[len(own)-1].batch.changed(), int64(len(own)))
			if c.givenUp.At(suspect.First, suspect.First).Value {
				during.ongoing = v.now-during.to < minute
			} else if c.awaitsDelivery(suspect.First) { // the crashes may have stopped only because no member is left
				during.ongoing = true
			}
			found = append(found, c.poisonFinding(suspect, own, during))
		}
	}
	return found
}

// awaitsDelivery reports whether both the log and the brokers say that a record is not settled.
func (c *account) awaitsDelivery(offset int64) bool {
	return c.pending.At(offset, offset).Value.member != nil && c.broker.HasLag() && *c.broker.Lag > 0 && c.broker.Start <= offset
}

// findVictims returns the deliveries that ended in a hang or a crash.
func (v *view) findVictims() map[*partition][]victim {
	all := map[*partition][]victim{}
	for _, m := range v.ordered {
		for _, b := range m.batches {
			for i := range b.parts {
				d := &b.parts[i]
				if d.is(finished|acked) || v.mayBeMarker(b, d) {
					continue
				}
				status := d.lease.Status()
				end, ended := v.endOf(b, &status)
				if !ended || end < v.from || v.brokersExplain(d.partition.topic, span{from: b.acquired, to: end}) {
					continue
				}
				switch cause := v.causeOf(b, d, &status, end); cause {
				case CauseLockExpired, CauseConnectionClosed, CauseEndNotLogged:
					all[d.partition] = append(all[d.partition], victim{b, d.first, d.last, cause != CauseLockExpired})
				}
			}
		}
	}
	return all
}

// mostAbandoned returns the records that were abandoned at least twice and never accepted. Of neighbours it returns
// those with the most victims, because the others have only shared some batches with them.
func (c *account) mostAbandoned(victims []victim) (worst []ranges.Run[int]) {
	var times ranges.Map[int]
	for _, one := range victims {
		for r := range times.Within(one.first, one.last) {
			times.Set(r.First, r.Last, r.Value+1)
		}
	}
	const most = 20 // more than that is an outage, and each costs a pass over the victims
	end := int64(-2)
	for r := range times.All() {
		for first := r.First; r.Value > 1 && first <= r.Last; {
			h := c.history.At(first, r.Last)
			letter := c.letters.At(first, h.Last)
			run := ranges.Run[int]{First: first, Last: letter.Last, Value: r.Value}
			first = run.Last + 1
			if h.Value.settled > 0 && letter.Value == noLetter || h.Value.highest == 0 {
				continue
			}
			switch n := len(worst) - 1; {
			case run.First != end+1:
				worst = append(worst, run)
			case run.Value > worst[n].Value:
				worst[n] = run
			case run.Value == worst[n].Value && run.First == worst[n].Last+1:
				worst[n].Last = run.Last
			}
			end = run.Last
		}
	}
	slices.SortStableFunc(worst, func(a, b ranges.Run[int]) int { return b.Value - a.Value })
	return worst[:min(len(worst), most)]
}

// blamesRecord reports whether the record explains its victims better than a fault of their own does.
func (v *view) blamesRecord(t *topic, victims, ofPartition []victim) bool {
	first := victims[0].batch
	end := victims[len(victims)-1].batch.changed() + 2*minute // time for other records to succeed
	w := t.work()
	w.series = v.series[t]
	all := w.since(first.acquired, end)
	ofFirst := w.without(func(s *series) bool { return s.member.client != first.member.client }).since(first.acquired, end+t.width)
	members := map[*member]bool{}
	oneProcess, crashed := true, true
	for _, one := range victims {
		m := one.batch.member
		members[m] = true
		oneProcess = oneProcess && m.client == first.member.client && m.host == first.member.host
		crashed = crashed && one.crashed
	}
	// These batches have expired or crashed without this record.
	others := max(all.samples[expiring].batches, int64(len(crashesSince(ofPartition, first.acquired))-len(crashesSince(ofPartition, end)))) - int64(len(victims))
	switch {
	case len(victims) < 3 && len(members) < 2:
		return false
	case 2*all.Late > all.Expired: // the members are slow, and may still acknowledge
		return false
	case all.samples[slowness].batches <= others && others > 0: // nothing else succeeds either
		return false
	case oneProcess && !crashed: // a process that hangs on everything gets the same records again, too
		return ofFirst.samples[slowness].batches > 0
	}
	return true
}

// crashesSince returns the batches from a time on whose members have crashed, oldest first.
func crashesSince(victims []victim, since int64) (crashes []*batch) {
	for _, one := range victims {
		if one.crashed && one.batch.acquired >= since {
			crashes = append(crashes, one.batch)
		}
	}
	slices.SortStableFunc(crashes, func(a, b *batch) int { return cmp.Compare(a.acquired, b.acquired) })
	return slices.Compact(crashes)
}

// crashLoop returns a finding if members have kept crashing since the latest Accept, and no record explains that.
func (v *view) crashLoop(t *topic) []Finding {
	var all []victim
	var accepted int64
	for _, c := range v.accounts[t] {
		all = append(all, v.victims[c.partition]...)
		accepted = max(accepted, c.lastAccept)
	}
	crashes := crashesSince(all, accepted)
	if len(crashes) < minFaultyBatches || v.hasFound(t, span{from: crashes[0].acquired, ongoing: true}, Poison) || crashes[len(crashes)-1].acquired-crashes[0].acquired < lasting {
		return nil
	}
	return []Finding{{
		Group: t.group.name, Topic: t.title(), Basis: Inferred, span: span{crashes[0].acquired, v.now, true},
		Text:     fmt.Sprintf("Work on %s fails: its members seem to crash on any record.", name(t.title())),
		Evidence: []string{fmt.Sprintf("%s ended without an acknowledgement, and nothing was accepted since.", count(int64(len(crashes)), "batch"))},
		Advice:   "Look at the members' own logs, and at what was deployed then.",
	}}
}

func (c *account) poisonFinding(suspect ranges.Run[int], victims []victim, during span) Finding {
	record := c.record(suspect.First)
	f := Finding{
		Group: c.topic.group.name, Topic: record.Topic, Partition: &record.Partition, Basis: Inferred,
		Example: record, Records: suspect.Size(), span: during,
		Advice: "Look at the record, and make the application reject it. Keep the consumers running: the record returns after each restart, until the broker gives it up.",
	}
	var holders []string
	var crashes int64
	for _, one := range victims {
		if title := one.batch.member.client.title(); !slices.Contains(holders, title) {
			holders = append(holders, title)
		}
		if one.crashed {
			crashes++
		}
	}
	harm := "hang or crash"
	switch crashes {
	case 0:
		harm = "hang"
	case int64(len(victims)):
		harm = "crash"
	}
	harm = fmt.Sprintf(during.tense("seems to %s each member that gets it", "seemed to %s each member that got it"), harm)
	f.Evidence = []string{fmt.Sprintf("%s ended without an acknowledgement, on %s.", count(int64(len(victims)), "delivery"), few(holders))}
	if suspect.Size() == 1 {
		f.Offset = &record.Offset
		f.Text = fmt.Sprintf("%s %s.", name(record.String()), harm)
	} else {
		f.Text = fmt.Sprintf("One of the records %s to %d %s.", name(record.String()), suspect.Last, harm)
		f.Evidence = append(f.Evidence, fmt.Sprintf("These %s always came together.", count(suspect.Size(), "record")))
	}
	if len(holders) == 1 {
		f.Evidence = append(f.Evidence, "No other client has received it, so the fault may also be that of this one, as after a bad deploy.")
	}
	return f
}
