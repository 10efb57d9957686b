package findings

import (
	"fmt"
	"slices"
)

// This file asks whether a member that differs from its peers is the cause, or only gets other records than they do.

// exposure has samples of one fault, during a deviation.
type exposure struct {
	suspect, peers sample // on the partitions where the suspect shows the fault
	elsewhere      sample // the suspect on its other partitions
	predecessors   sample // the peers on those partitions before the deviation
	earlier        sample // the suspect before the deviation
	partitions     []*partition
	retries        Counts // of the suspect on those partitions
	cleanBefore    bool   // the suspect had worked on them without the fault
}

func (v *view) exposureOf(d *deviation, everybody []*member) (x exposure) {
	split := func(s *series) (before, after cell) {
		return s.during(span{to: d.own.first - d.own.first%s.topic.width}), s.during(span{d.own.first, d.to, d.ongoing})
	}

	type halves struct{ before, after cell }
	own := map[*partition]*halves{}
	suspected := map[*member]bool{}
	for _, m := range d.suspect.members {
		suspected[m] = true
		for _, s := range m.series {
			if own[s.partition] == nil {
				own[s.partition] = new(halves)
			}
			before, after := split(s)
			own[s.partition].before.add(&before)
			own[s.partition].after.add(&after)
		}
	}
	troubled := map[*topic]bool{}
	for p, h := range own {
		x.earlier.add(&h.before.samples[d.fault])
		s := &h.after.samples[d.fault]
		if d.fault == slowness && farSlower(s, &d.peers) || d.fault != slowness && s.faulty > 0 && s.rate() > (d.own.rate()+d.peerRate)/3 {
			x.partitions = append(x.partitions, p)
			x.suspect.add(s)
			x.retries.add(&h.after.Counts)
			x.cleanBefore = x.cleanBefore || h.before.samples[d.fault].records >= 2*enoughRecords
			troubled[p.topic] = true
		}
	}
	for p, h := range own {
		if troubled[p.topic] && !slices.Contains(x.partitions, p) {
			x.elsewhere.add(&h.after.samples[d.fault])
		}
	}
	for _, m := range everybody {
		for _, s := range m.series {
			if !suspected[m] && slices.Contains(x.partitions, s.partition) {
				before, after := split(s)
				x.predecessors.add(&before.samples[d.fault])
				x.peers.add(&after.samples[d.fault])
			}
		}
	}
	return x
}

// blamesSuspect reports whether a deviation is the suspect's own. If the log cannot tell, it notes that in v.doubts.
func (v *view) blamesSuspect(d *deviation, everybody []*member) bool {
	x := v.exposureOf(d, everybody)
	if d.fault == slowness {
		// Where long jobs outlast the lock on all pods, they come again and again, and leave few batches to compare.
		own, all := sumOf(d.suspect.members), sumOf(everybody)
		if own.lateBatches >= d.own.batches && all.lateBatches >= 2*own.lateBatches {
			return false
		}
		unchanged := x.earlier.batches >= 2*minFaultyBatches && d.own.timePerRecord() < 2*x.earlier.timePerRecord()
		if unchanged || !v.slownessHarms(d.suspect.series(), &d.own, &d.peers, d.span) {
			v.harmless[everybody[0].group] = paceEvidence(&d.own, &d.peers, "on others", d.span)
			return false
		}
	}
	if d.fault == expiring || len(x.partitions) == 0 || len(v.accounts[x.partitions[0].topic]) < 2 {
		return true
	}
	worseThan := func(other *sample) bool {
		if d.fault == slowness {
			return x.suspect.timePerRecord() > 2*other.timePerRecord()
		}
		return x.suspect.rate() > 2*other.rate() || farMore(x.suspect.rate(), other.rate())
	}
	const enough = 2 * enoughRecords
	failedAgain := x.retries.Released - x.suspect.faulty + x.retries.Rejected
	switch {
	case x.peers.records >= enough: // others had the same input
		return worseThan(&x.peers)
	case x.elsewhere.records >= enough && worseThan(&x.elsewhere): // it does well with other input
		return false
	case x.predecessors.records >= enough && !worseThan(&x.predecessors): // the trouble was there before it came
		return false
	case x.predecessors.records >= enough && !x.cleanBefore: // the trouble came with it
		return true
	case len(x.partitions) > 1:
		return true
	case d.fault == releasing && float64(failedAgain) < almostAll*float64(x.retries.Redelivered): // the same records succeed later
		return true
	case d.fault == slowness && x.earlier.batches == 0 && x.retries.Late == 0 && d.own.timePerBatch() < float64(otherLibrary.ackDelay(true)):
		// Its partition may always have had longer jobs. A backlog there would have a finding of its own.
		v.harmless[everybody[0].group] = paceEvidence(&d.own, &d.peers, "on others", d.span)
		return false
	case d.fault == slowness || x.suspect.rate() >= almostAll: // hardly any input is that bad
		d.alone = x.partitions[0]
		return true
	}
	p := x.partitions[0]
	v.doubts[p.topic] = fmt.Sprintf("%s of the records of partition %d fail, and %s elsewhere. Only %s has worked on it, so either the records or that pod are at fault. Look at %s.",
		percent(x.suspect.rate()), p.index, percent(d.peerRate), d.suspect.members[0].client.title(), name(latestExample(*d, map[string]bool{}).String()))
	return false
}

// String names the record of an example.
func (e example) String() string {
	if e.partition == nil {
		return "a record"
	}
	return e.partition.record(e.offset).String()
}

// hoarders finds the clients that take most records of the partitions that they share, in batches so large that the
// records wait in them while the peers are idle.
func (v *view) hoarders(t *topic) (found []Finding) {
	const (
		minShare  = 2.0 / 3
		minFactor = 8 // for the size of a batch and for its time
		minHold   = 5_000_000
	)
	byClient := map[*client]*cell{}
	members := map[*client][]*member{}
	clients := map[*partition]map[*client]bool{}
	for _, s := range v.series[t] {
		if clients[s.partition] == nil {
			clients[s.partition] = map[*client]bool{}
		}
		clients[s.partition][s.member.client] = true
	}
	var total cell
	for _, s := range v.series[t] {
		c := s.member.client
		if len(clients[s.partition]) < 2 {
			continue
		}
		if byClient[c] == nil {
			byClient[c] = new(cell)
		}
		sum := s.sum()
		byClient[c].add(&sum)
		total.add(&sum)
		members[c] = append(members[c], s.member)
	}
	for c, own := range byClient {
		peerBatches := total.batches - own.batches
		if own.batches < minFaultyBatches || peerBatches < minFaultyBatches || own.Late > 0 || v.outlying[members[c][0]] != nil {
			continue
		}
		size, peerSize := own.Delivered/own.batches, (total.Delivered-own.Delivered)/peerBatches
		hold, peerHold := own.busy/own.batches, (total.busy-own.busy)/peerBatches
		share := float64(own.Delivered) / float64(max(total.Delivered, 1))
		if share < minShare || size < minFactor*peerSize || hold < max(minFactor*peerHold, minHold, 2*members[c][0].library.ackDelay(v.hasSeveralBrokers(t))) {
			continue
		}
		f := outlierOf(members[c])
		f.Topic = t.title()
		f.Records = own.Delivered
		f.span = v.spanOfEvents(t, own.samples[slowness].first, members[c][len(members[c])-1].lastSeen, own.batches)
		f.Text = fmt.Sprintf("%s %s %s of the records of %s, in far larger batches than its peers.", v.subject(&f), f.span.tense("takes", "took"), percent(share), name(t.title()))
		f.Evidence = []string{fmt.Sprintf("It takes %s at once and holds them for %s, its peers %s for %s.", count(size, "record"), duration(hold), Number(peerSize), duration(peerHold))}
		f.Advice = "Records wait in its batches that others could work on. Set " + members[c][0].library.batchSetting(max(peerSize, 1)) + "."
		found = append(found, f)
	}
	return found
}
