package incidents

import (
	"sync"
	"time"
)

// place is a record of a scenario's topic.
type place struct {
	partition int32
	offset    int64
}

// ending is how a delivery ended, as its member knows it.
type ending int

const (
	open ending = iota
	accepted
	released
	rejected
	abandoned // expired, or its member or proxy died
	unseen    // the member closed its session
)

// delivery is an entry of the ledger.
type delivery struct {
	place
	count    int16
	pod      string
	memberID string
	ending   ending
	refused  bool
	endless  bool // it is renewed for ever
}

// ledger is what the producer and the members of a scenario know. The judge uses nothing else.
type ledger struct {
	mu         sync.Mutex
	produced   map[place]bool
	complete   bool // all records are produced
	deliveries []*delivery
	mishaps    int       // that have happened
	killedAt   time.Time // of its pod
	// disturbed says why the scenario did not go as planned, such as a busy machine that made a member late.
	disturbed string
}

func (l *ledger) with(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

func (d *delivery) settles() bool {
	return d.ending == accepted || d.ending == rejected || d.ending != open && d.count >= deliveryLimit
}

// settled reports whether the group is done with all records. The caller holds the lock.
func (l *ledger) settled() bool {
	done := map[place]bool{}
	for _, d := range l.deliveries {
		if d.ending == open {
			return false
		}
		if d.settles() {
			done[d.place] = true
		}
	}
	return l.complete && len(done) == len(l.produced)
}

// records returns what report must list. faulty says that a record was repeated for another cause than a clean close.
func (l *ledger) records() (lists map[string]map[place]bool, faulty bool) {
	lists = map[string]map[place]bool{"repeated": {}, "lost": {}, "rejected": {}}
	highest := map[place]int16{}
	for _, d := range l.deliveries {
		highest[d.place] = max(highest[d.place], d.count)
	}
	for _, d := range l.deliveries {
		if (d.ending == abandoned || d.ending == unseen) && highest[d.place] > d.count {
			lists["repeated"][d.place] = true
			faulty = faulty || d.ending == abandoned
		}
		if d.ending == rejected {
			lists["rejected"][d.place] = true
		}
		// The policy writes a letter for a Reject, and for a Release at the limit.
		lettered := d.pod != podBare && (d.ending == rejected || d.ending == released)
		if d.settles() && d.ending != accepted && !lettered {
			lists["lost"][d.place] = true
		}
	}
	return lists, faulty
}

// counts are the numbers of a row of "members".
type counts struct{ Delivered, Accepted, Released, Rejected, Refused int }

func (l *ledger) counts() map[string]counts {
	all := map[string]counts{}
	for _, d := range l.deliveries {
		c := all[d.memberID]
		c.Delivered++
		switch {
		case d.refused:
			c.Refused++
		case d.ending == accepted:
			c.Accepted++
		case d.ending == released:
			c.Released++
		case d.ending == rejected:
			c.Rejected++
		}
		all[d.memberID] = c
	}
	return all
}
