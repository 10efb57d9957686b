package findings

import (
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// This file says which members are compared together, and which of them an outlier leaves out.

// suspectMembers names members that may share a fault.
type suspectMembers struct{ proxy, host, clientID, memberID string }

func podOf(m *ledger.Member) suspectMembers {
	return suspectMembers{proxy: m.Client.Proxy, host: m.Host}
}

func clientOf(m *ledger.Member) suspectMembers {
	return suspectMembers{proxy: m.Client.Proxy, host: m.Host, clientID: m.Client.ID}
}

func memberOf(m *ledger.Member) suspectMembers {
	return suspectMembers{proxy: m.Client.Proxy, host: m.Host, clientID: m.Client.ID, memberID: m.ID}
}

// suspectGroupings has the ways to tell suspects apart, in the order of the search. Member ids change and pods share
// client ids, so no single one will do. Pods come first, so that their threads make one finding. One outlier can hide
// another, so some come twice.
var suspectGroupings = []func(*ledger.Member) suspectMembers{podOf, podOf, clientOf, clientOf, memberOf}

func groupSeriesBySuspect(
	all []*ledger.Series,
	suspectOf func(*ledger.Member) suspectMembers,
) (order []suspectMembers, bySuspect map[suspectMembers][]*ledger.Series) {
	bySuspect = map[suspectMembers][]*ledger.Series{}
	for _, s := range all {
		key := suspectOf(s.Member)
		if bySuspect[key] == nil {
			order = append(order, key)
		}
		bySuspect[key] = append(bySuspect[key], s)
	}
	return order, bySuspect
}

// suspectWithCommonNames returns the names that the members of one host share.
func suspectWithCommonNames(all []*ledger.Series) suspectMembers {
	clients := map[string]bool{}
	members := map[string]bool{}
	for _, s := range all {
		clients[s.Member.Client.ID] = true
		members[s.Member.ID] = true
	}

	return suspectMembers{
		proxy:    all[0].Member.Client.Proxy,
		host:     all[0].Member.Host,
		clientID: soleElementOrEmpty(clients),
		memberID: soleElementOrEmpty(members),
	}
}

// memberWork is the work of one member id. A member that outlives a proxy is in the ledger once for each run.
type memberWork struct {
	ledger.Span // from its first event to its last
	series      []*ledger.Series
}

func workByMember(all []*ledger.Series) map[string]*memberWork {
	byID := map[string]*memberWork{}
	for _, s := range all {
		if byID[s.Member.ID] == nil {
			byID[s.Member.ID] = &memberWork{}
		}
		work := byID[s.Member.ID]
		work.From = ledger.Earliest(work.From, s.Member.FirstSeen)
		work.To = max(work.To, s.Member.LastSeen)
		work.series = append(work.series, s)
	}
	return byID
}

func (w *memberWork) sampleDuring(fault ledger.Fault, during ledger.Span) (sum ledger.Sample) {
	for _, s := range w.series {
		sum.Add(new(s.During(during).Samples[fault]))
	}
	return sum
}

// withoutHealthySiblings returns the series of a suspect without the healthy members that have worked beside a faulty
// one. Members that precede or follow the faulty ones stay, because they show when the fault began and ended.
func (d *deviationFromPeers) withoutHealthySiblings(v *ledger.View) []*ledger.Series {
	members := workByMember(d.series)
	healthy := map[string]bool{}
	var faulty []ledger.Span
	for id, work := range members {
		own := work.sampleDuring(d.fault, d.faultySpan())
		if own.AllBatches == 0 { // it was idle then, so its other work counts
			healthy[id] = d.isLikePeers(new(work.sampleDuring(d.fault, ledger.Span{Ongoing: true})))
		} else if healthy[id] = d.isLikePeers(&own); !healthy[id] {
			faulty = append(faulty, work.Span)
		}
	}

	listed, _ := brokerListedMembers(v, d.series[0].Member.Group)
	for _, m := range listed {
		if work := members[m.ID]; work != nil {
			work.Ongoing = true
		}
	}

	return slices.DeleteFunc(slices.Clone(d.series), func(s *ledger.Series) bool {
		return healthy[s.Member.ID] && slices.ContainsFunc(faulty, members[s.Member.ID].Overlaps)
	})
}

// faultySpan returns the time from the suspect's first fault on in which it has differed from its peers.
func (d *deviationFromPeers) faultySpan() ledger.Span {
	return ledger.Span{From: d.subject.First, To: d.To, Ongoing: d.Ongoing}
}

// isLikePeers reports whether some work is as good as the peers' work, and is enough to have shown the suspect's fault.
func (d *deviationFromPeers) isLikePeers(own *ledger.Sample) bool {
	if d.fault == ledger.Slowness {
		return own.Batches > 0 && 2*own.TimePerRecord() < d.subject.TimePerRecord() && !isFarSlower(own, &d.peers)
	}

	const maxChance = 0.05 // that a member with the fault gets through so many records without showing it
	isEnough := math.Pow(1-d.subject.Rate(), float64(own.Records)) <= maxChance
	return isEnough && 2*own.Rate() < d.subject.Rate() && !isFarHigherRate(own.Rate(), d.peerRate)
}

// hasHealthySuccessor reports whether the suspect has restarted, and clearly works like its peers since. This takes
// more evidence than a sibling, because a member that hangs now and then begins well after each restart.
func (d *deviationFromPeers) hasHealthySuccessor() bool {
	members := workByMember(d.series)
	var newest *memberWork
	for _, work := range members {
		if newest == nil || work.From > newest.From {
			newest = work
		}
	}

	// The threads of a pod restart together, and the last one may have done little yet.
	var own ledger.Sample
	for _, work := range members {
		if work == newest || (work.From > d.subject.First && work.Overlaps(newest.Span)) {
			own.Add(new(work.sampleDuring(d.fault, ledger.Span{Ongoing: true})))
		}
	}
	return newest.From > d.subject.First && d.isLikePeers(&own) &&
		sampleDifferenceEvidence(d.fault, &d.subject, &own) >= minEvidence
}
