package ledger

import (
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Key is a record and the client that acknowledged it.
type Key struct {
	Client    string // client id
	Partition int32
	Offset    int64
}

// Claim is one acknowledgement of a record, as its client reports it.
type Claim struct {
	Type     string
	Answered bool   // the client got a result
	Error    string // "": success
}

// OK reports whether the client got a success.
func (c Claim) OK() bool { return c.Answered && c.Error == "" }

// Claims returns a client's acknowledgements by record, in order. The first result of a record belongs to its first
// acknowledgement, and so on.
func Claims(id string, events []client.Event) map[Key][]Claim {
	all, answered := map[Key][]Claim{}, map[Key]int{}
	for _, e := range events {
		switch e.Event {
		case "ack":
			k := Key{id, e.Partition, e.Offset}
			all[k] = append(all[k], Claim{Type: e.Type})
		case "result":
			for _, o := range e.Offsets {
				k := Key{id, e.Partition, o}
				i := answered[k]
				answered[k]++
				if i >= len(all[k]) {
					continue // the library acknowledged a gap by itself
				}
				all[k][i].Answered = true
				if e.Error != nil {
					all[k][i].Error = *e.Error
				}
			}
		}
	}
	return all
}

// terminal reports whether an acknowledgement of this type settles a record for good.
func terminal(kind string) bool { return kind == "accept" || kind == "reject" }

// MayBeApplied reports whether the broker may have applied the acknowledgement.
func (e Entry) MayBeApplied() bool {
	v := event.Verdict{State: e.State, ErrorCode: &e.Code}
	return v.MayBeApplied()
}

// Unsure returns the records that no client knows to be settled. Of these, open has the records that are certainly not
// settled: by the audit, no Accept or Reject of theirs can have been applied.
func Unsure(claims map[Key][]Claim, entries map[Key][]Entry) (unsure, open []Key) {
	known, all, may := map[Key]bool{}, map[Key]bool{}, map[Key]bool{}
	for k, cs := range claims {
		r := Key{"", k.Partition, k.Offset}
		all[r] = true
		for _, c := range cs {
			known[r] = known[r] || c.OK() && terminal(c.Type)
		}
		for _, e := range entries[k] {
			may[r] = may[r] || terminal(e.Type) && e.MayBeApplied()
		}
	}
	for r := range all {
		if !known[r] {
			unsure = append(unsure, r)
			if !may[r] {
				open = append(open, r)
			}
		}
	}
	return unsure, open
}
