package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// suspect is a set of members that may share a fault. Member ids change and pods share client ids, so no single name
// will do. The suspects of a group form a tree: proxies, the hosts behind each, their client ids, and members.
type suspect struct {
	members  []*member
	children []*suspect // none, or at least two
}

func (s *suspect) series() (all []*series) {
	for _, m := range s.members {
		all = append(all, m.series...)
	}
	return all
}

// isDelay reports whether a broker that does not answer can cause a fault. Only an application releases and rejects.
func (f fault) isDelay() bool { return f == expiring || f == slowness }

// levels has what tells the suspects of each level of the tree apart.
var levels = []func(*member) string{
	func(m *member) string { return m.client.proxy },
	func(m *member) string { return m.host },
	func(m *member) string { return m.client.id },
	func(m *member) string { return m.id },
}

// suspectOf builds the tree for members, and counts its nodes. It leaves out levels at which all are alike.
func suspectOf(members []*member, level int, nodes *int) *suspect {
	s := &suspect{members: members}
	*nodes++
	for ; level < len(levels) && s.children == nil; level++ {
		parts := map[string][]*member{}
		for _, m := range members {
			key := levels[level](m)
			parts[key] = append(parts[key], m)
		}
		if len(parts) < 2 {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(parts)) {
			s.children = append(s.children, suspectOf(parts[key], level+1, nodes))
		}
	}
	return s
}

// deviation is a fault in which a suspect differs from its peers.
type deviation struct {
	suspect *suspect
	fault   fault
	comparison
	silence int64      // for a member that hangs: the time since it last received records
	alone   *partition // if no peer had the partition in which it differs
}

// outliers finds the pods and clients that differ from their peers.
func (v *view) outliers() (found []Finding) {
	byGroup := map[string][]*member{}
	for _, m := range v.ordered {
		byGroup[m.group] = append(byGroup[m.group], m)
	}
	for _, members := range byGroup {
		nodes := 0
		root := suspectOf(members, 0, &nodes)
		var all []deviation
		for f := range faultKinds {
			for _, d := range v.deviations(root, f, nodes) {
				if v.blamesSuspect(&d, members) {
					all = append(all, d)
				}
			}
		}
		known := map[*member]bool{}
		all = slices.DeleteFunc(all, func(d deviation) bool {
			if d.fault != expiring {
				return false
			}
			if 2*v.poisonedBatchesOf(d.suspect) >= d.own.batches {
				return true
			}
			normal := worksNormally(d.suspect, root)
			for _, m := range d.suspect.members {
				known[m] = true
				v.abnormal[m] = !normal
			}
			// Its peers have had nothing like its batches, so they might do no better.
			return normal && d.byRecords < minEvidence
		})
		all = append(all, v.hanging(root, known)...)
		all = slices.DeleteFunc(all, func(d deviation) bool {
			during := d.withLateWork()
			return d.fault.isDelay() && slices.ContainsFunc(d.suspect.series(), func(s *series) bool { return v.brokersExplain(s.topic, during) })
		})
		for _, together := range bySuspect(all) {
			f := v.outlierFinding(together)
			found = append(found, f)
			for _, m := range together[0].suspect.members {
				v.outlying[m] = append(v.outlying[m], f.span)
			}
		}
	}
	return found
}

func (v *view) poisonedBatchesOf(s *suspect) (n int64) {
	for b := range v.poisonedBatches {
		if slices.Contains(s.members, b.member) {
			n++
		}
	}
	return n
}

// worksNormally reports whether a suspect finishes its work at about the pace of its peers. Its locks expire because of
// the size of its batches then.
func worksNormally(s, everybody *suspect) bool {
	const tolerance = 2
	own, all := sumOf(s.members), sumOf(everybody.members)
	ownPace := float64(own.busy) / float64(max(own.Delivered, 1))
	peerPace := float64(all.busy-own.busy) / float64(max(all.Delivered-own.Delivered, 1))
	return 2*own.Late >= own.Expired && ownPace <= tolerance*peerPace
}

func sumOf(members []*member) (total cell) {
	for _, m := range members {
		for _, s := range m.series {
			sum := s.sum()
			total.add(&sum)
		}
	}
	return total
}

// bySuspect puts the deviations of a suspect, and of those within it, together if they overlap. The widest suspect comes first.
func bySuspect(all []deviation) (sets [][]deviation) {
	slices.SortStableFunc(all, func(a, b deviation) int { return len(b.suspect.members) - len(a.suspect.members) })
	for _, d := range all {
		i := slices.IndexFunc(sets, func(set []deviation) bool {
			return slices.Contains(set[0].suspect.members, d.suspect.members[0]) && set[0].overlaps(d.span)
		})
		switch {
		case i < 0:
			sets = append(sets, []deviation{d})
		case !slices.ContainsFunc(sets[i], func(o deviation) bool { return o.fault == d.fault }):
			sets[i] = append(sets[i], d)
		}
	}
	return sets
}

// search looks for the outliers of one group in one fault.
type search struct {
	*view
	fault     fault
	suspects  int
	batches   map[*member]int64 // with the fault
	excluded  map[*member]bool  // outliers that were found are no peers
	everybody map[*topic][]slot
}

// deviations returns the outliers in one fault. One outlier can hide another among its peers, so the search is repeated
// without it.
func (v *view) deviations(root *suspect, f fault, suspects int) (all []deviation) {
	s := search{view: v, fault: f, suspects: suspects, batches: map[*member]int64{}, excluded: map[*member]bool{}}
	for _, m := range root.members {
		for _, series := range m.series {
			for i := range series.cells {
				s.batches[m] += series.cells[i].samples[f].batches
			}
		}
	}
	const rounds = 3
	for range rounds {
		if !s.enoughBatches(root.members) {
			break
		}
		s.everybody = s.timelineOf(root.members).sorted()
		var found []deviation
		for _, child := range root.children {
			found = append(found, s.below(child)...)
		}
		if len(found) == 0 {
			break
		}
		for _, d := range found {
			for _, m := range d.suspect.members {
				s.excluded[m] = true
			}
		}
		all = append(all, found...)
	}
	return all
}

func (s *search) enoughBatches(members []*member) bool {
	n := int64(0)
	for _, m := range members {
		if !s.excluded[m] {
			n += s.batches[m]
		}
	}
	return n >= minFaultyBatches
}

func (s *search) timelineOf(members []*member) timeline {
	t := timeline{}
	for _, m := range members {
		if !s.excluded[m] {
			t.add(m, s.fault)
		}
	}
	maps.DeleteFunc(t, func(topic *topic, _ map[int64]*sample) bool { return !s.shows(topic) })
	return t
}

// below returns the outliers in the tree of a suspect. It names the narrowest suspects that explain the difference.
func (s *search) below(node *suspect) []deviation {
	if !s.enoughBatches(node.members) {
		return nil
	}
	var narrower []deviation
	for _, child := range node.children {
		narrower = append(narrower, s.below(child)...)
	}
	own := s.timelineOf(node.members)
	var reach int64
	for t := range own {
		reach = max(reach, t.lock, t.width)
	}
	test := judge
	if s.fault == slowness {
		test = judgePace
	}
	var whole []deviation
	for _, c := range test(strataOf(own, s.everybody, reach), s.suspects) {
		whole = append(whole, deviation{suspect: node, fault: s.fault, comparison: c})
	}
	if len(whole) == 0 || len(narrower) == 0 {
		return append(whole, narrower...)
	}
	c := &whole[len(whole)-1]
	rest := s.restOf(node, narrower)
	if rest.records == 0 && narrower[0].suspect != narrower[len(narrower)-1].suspect || farMore(rest.rate(), c.peerRate) && rest.rate() > c.own.rate()/2 {
		return whole
	}
	return narrower
}

// restOf returns the sample of a suspect without the outliers within it.
func (s *search) restOf(node *suspect, outliers []deviation) (rest sample) {
	within := map[*member]bool{}
	for _, d := range outliers {
		for _, m := range d.suspect.members {
			within[m] = true
		}
	}
	members := slices.DeleteFunc(slices.Clone(node.members), func(m *member) bool { return within[m] })
	for _, slots := range s.timelineOf(members) {
		for _, one := range slots {
			rest.add(one)
		}
	}
	return rest
}

// common returns the value that all members have, or nothing.
func common(members []*member, value func(*member) string) string {
	for _, m := range members {
		if value(m) != value(members[0]) {
			return ""
		}
	}
	return value(members[0])
}

var (
	faultVerbs   = [faultKinds]string{"releases", "rejects", "lets locks expire"}
	pastVerbs    = [faultKinds]string{"released", "rejected", "let locks expire"}
	faultFormats = [faultKinds]string{
		"It released %s of its first deliveries (%s of %s), its peers %s.",
		"It rejected %s of its records (%s of %s), its peers %s.",
		"It let the lock expire on %s of its records (%s of %s), its peers on %s.",
	}
)

// outlierOf begins the finding about some members.
func outlierOf(members []*member) Finding {
	return Finding{
		Group: members[0].group, Basis: Seen,
		Proxy:    common(members, levels[0]),
		Host:     common(members, levels[1]),
		ClientID: common(members, levels[2]),
		MemberID: common(members, levels[3]),
		Advice:   "Compare its version, its settings and its own log with those of a peer.",
	}
}

// withLateWork returns the span of a slowness that has not recovered, up to its last late acknowledgement. The span
// itself ends when the last slow batch began.
func (d *deviation) withLateWork() span {
	during := d.span
	if d.fault != slowness || !d.ongoing {
		return during
	}
	for _, s := range d.suspect.series() {
		for i := range s.cells {
			if c := &s.cells[i]; c.Late > 0 {
				during.to = max(during.to, c.start)
			}
		}
	}
	return during
}

func (v *view) outlierFinding(all []deviation) Finding {
	members := all[0].suspect.members
	f := outlierOf(members)
	subject := v.subject(&f)
	slices.SortFunc(all, func(a, b deviation) int { return cmp.Compare(a.fault, b.fault) })
	var verbs []string
	slow := false
	var most int64
	for i := range all {
		d := &all[i]
		present := slices.ContainsFunc(members, func(m *member) bool {
			// A member that hangs leaves its group after a while, and its pod still needs a restart.
			gone := v.isGone(m) || d.silence == 0 && v.isUnlisted(m)
			return !gone || v.now-m.lastSeen < minute
		})
		d.ongoing = d.ongoing && present
		f.span = span{earliest(f.span.from, d.own.first), max(f.span.to, d.to), f.span.ongoing || d.ongoing}
	}
	topics := map[string]bool{}
	for _, d := range all {
		f.Records += d.own.faulty
		if d.fault == slowness && len(all) == 1 {
			f.Records = d.own.records
		}
		latest := latestExample(d, topics)
		if (d.own.faulty > most || f.Example == nil) && latest.partition != nil {
			most = d.own.faulty
			f.Example = latest.partition.record(latest.offset)
		}
		if d.silence > 0 {
			f.Evidence = append(f.Evidence, fmt.Sprintf("It received %s, let the lock expire, and acknowledged nothing for %s.",
				count(d.own.faulty, "record"), duration(d.silence)))
			meanwhile := "No member in these logs has received the records since."
			if d.peers.batches > 0 {
				meanwhile = fmt.Sprintf("Its peers have finished %s meanwhile.", count(d.peers.batches, "batch"))
			}
			f.Evidence = append(f.Evidence, meanwhile)
			continue
		}
		if d.alone != nil {
			f.Basis = Inferred
			f.Or = fmt.Sprint(d.alone.topic.title(), "/", d.alone.index)
			f.Evidence = append(f.Evidence, fmt.Sprintf("No peer has worked on its partition %d, so the cause may also be in those records.", d.alone.index))
		}
		if d.fault == slowness {
			slow = true
			f.Evidence = append(f.Evidence, paceEvidence(&d.own, &d.peers, "for its peers", d.span))
			continue
		}
		verbs = append(verbs, f.span.tense(faultVerbs[d.fault], pastVerbs[d.fault]))
		f.Evidence = append(f.Evidence, fmt.Sprintf(faultFormats[d.fault], percent(d.own.rate()), Number(d.own.faulty), Number(d.own.records), percent(d.peerRate)))
		if d.fault == expiring {
			f.Evidence = append(f.Evidence, expiryEvidence(d.suspect.members))
		}
	}
	f.Text = fmt.Sprintf("%s %s far more than its peers.", subject, list(verbs))
	hangs := slices.ContainsFunc(all, func(d deviation) bool { return d.silence > 0 })
	if len(verbs) == 0 && slow && !hangs {
		f.Text = subject + f.span.tense(" is", " was") + " far slower than its peers."
	} else if len(verbs) == 0 {
		f.Basis = Inferred
		f.Text = subject + f.span.tense(" seems", " seemed") + " to hang."
		f.Advice = "Take a thread dump if it still runs, and restart it."
	}
	if len(topics) == 1 {
		f.Topic = slices.Collect(maps.Keys(topics))[0]
	}
	return f
}

// subject names an outlier with no more words than tell it from the other members behind its proxy.
func (v *view) subject(f *Finding) string {
	sameHost, sameClient := true, true
	for _, m := range v.ordered {
		if m.group != f.Group || m.client.proxy != f.Proxy || m.client.id != f.ClientID {
			continue
		}
		sameHost = sameHost && m.host == f.Host
		sameClient = sameClient && (m.host != f.Host || m.id == f.MemberID)
	}
	words := []string{clientKey{proxy: f.Proxy, id: f.ClientID}.title()}
	if f.Host != "" && (!sameHost || f.ClientID == "") && !isLoopback(f.Host) {
		words = append(words, "(at "+name(f.Host)+")")
	}
	if f.MemberID != "" && !sameClient {
		words = append(words, "(member "+name(f.MemberID)+")")
	}
	return strings.Join(words, " ")
}

func isLoopback(host string) bool { return host == "::1" || strings.HasPrefix(host, "127.") }

// latestExample returns the latest record with the fault, and adds the topics that have such records.
func latestExample(d deviation, topics map[string]bool) (latest example) {
	for _, m := range d.suspect.members {
		for _, s := range m.series {
			e := s.examples[d.fault]
			if e.partition == nil || e.at < d.own.first {
				continue
			}
			topics[s.topic.title()] = true
			if e.at > latest.at {
				latest = e
			}
		}
	}
	return latest
}

// expiryEvidence tells slow work from a hang.
func expiryEvidence(members []*member) string {
	total := sumOf(members)
	if 2*total.Late >= total.Expired {
		return "It acknowledged most of them afterwards, so it is slow, pauses, or takes larger batches."
	}
	return "It never acknowledged most of them, so it seems to hang."
}
