package live

import (
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/search"
	"github.com/ackproxy/ackproxy/internal/story"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// explainedHere is the answer for the live page: the output of "explain -o json", and the sentences of the text output.
type explainedHere struct {
	render.Explained
	Says       string         `json:"says"` // the state in words
	Deliveries []toldDelivery `json:"deliveries"`
	Next       string         `json:"next"`
	Missing    []string       `json:"missing"` // what the log lacks
}

type toldDelivery struct {
	Count     int        `json:"count"`
	At        time.Time  `json:"at"`
	LockMs    int64      `json:"lock_ms"`
	HeldMs    int64      `json:"held_ms"` // 0 if the delivery has not ended
	Client    string     `json:"client_id"`
	Principal string     `json:"principal"`
	Address   string     `json:"address"`
	Member    *int       `json:"member,omitempty"` // number of the member on the page
	Said      []toldStep `json:"said"`
}

type toldStep struct {
	At   time.Time `json:"at,omitzero"`
	Bad  bool      `json:"bad"`
	Lead string    `json:"lead"`
	Rest string    `json:"rest"`
}

// explain answers with the story of one record in a group, made from recent events.
func (s *witness) explain(w http.ResponseWriter, r *http.Request) {
	record, err := search.ParseRecord(r.FormValue("topic") + "/" + r.FormValue("partition") + "/" + r.FormValue("offset"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.reads(w, func(f *audit.Follower) {
		log := search.New(record)
		if err := log.Read(&past{of: f}); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		stories, err := render.Tell(log, record, r.FormValue("group"))
		if err != nil {
			w.WriteHeader(http.StatusNoContent) // nothing is known about the record
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(s.explainHere(stories[len(stories)-1])) // if several topics had this name, the latest counts
	})
}

func (w *witness) explainHere(s *story.Story) explainedHere {
	out := explainedHere{Explained: render.Explain(s), Says: render.StateWords[s.State].Text, Next: render.Next(s), Missing: []string{}}
	for _, l := range s.Lacks {
		out.Missing = append(out.Missing, l.What+render.Span(l))
	}
	for _, d := range s.Deliveries {
		a := &d.To.Actor
		told := toldDelivery{Count: d.Count, At: d.Began(), LockMs: d.Lock.Milliseconds(), Client: d.To.Client(), Principal: a.Principal, Address: a.Address,
			Member: w.live.Number(s.Record.Group, a.MemberID), Said: []toldStep{}}
		t := render.Teller{Hear: func(s render.Sentence) {
			told.Said = append(told.Said, toldStep{s.At, s.Style == term.Red || s.Style == term.Alarm, s.Lead, s.Rest})
		}}
		for i := range d.Steps {
			t.Step(d, &d.Steps[i])
		}
		if len(d.Steps) > 0 {
			told.HeldMs = d.Steps[0].Held.Milliseconds()
		}
		out.Deliveries = append(out.Deliveries, told)
	}
	return out
}

// past reads the events that a follower already has, and does not wait for more.
type past struct {
	of   *audit.Follower
	rest []byte
}

// Read implements io.Reader.
func (p *past) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		if p.rest, _, _ = p.of.Next(); len(p.rest) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
