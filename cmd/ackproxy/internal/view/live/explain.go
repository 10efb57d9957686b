package live

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// maxSearches limits the searches that run at the same time, because each holds all events of its record. Others wait.
const maxSearches = 2

// explainResponse is the body of /explain: the output of "explain -o json", and the sentences of the text output.
type explainedHere struct {
	render.Explained
	EventCount int            `json:"event_count"`
	Says       string         `json:"says"` // the state in words
	Deliveries []toldDelivery `json:"deliveries"`
	Next       string         `json:"next"`
	Coverage   string         `json:"coverage"` // whose logs were read
	Missing    []string       `json:"missing"`  // what the log lacks
}

type toldDelivery struct {
	Count     int               `json:"count"`
	At        time.Time         `json:"at"`
	LockMs    int64             `json:"lock_ms"`
	HeldMs    int64             `json:"held_ms"` // 0 if the delivery has not ended
	Client    string            `json:"client_id"`
	Principal string            `json:"principal"`
	Proxy     string            `json:"proxy"`
	Address   string            `json:"address"`
	Member    *int              `json:"member,omitempty"` // number of the member on the page
	Said      []render.Sentence `json:"said"`

	Renewals int       `json:"renewals,omitempty"`
	Until    time.Time `json:"until,omitzero"` // end of the lock, after all Renews
	// Omitted is the number of deliveries that this entry sums up. If it is set, only At and Said are, too.
	Omitted int `json:"omitted,omitempty"`
}

// serveExplain responds with the story of one record in a group, made from recent events. With events=none, the response has a bounded size.
func (l *Live) explain(w http.ResponseWriter, r *http.Request) {
	record, err := source.ParseRecord(r.FormValue("topic") + "/" + r.FormValue("partition") + "/" + r.FormValue("offset"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	events := cmp.Or(r.FormValue("events"), "all")
	if events != "all" && events != "none" {
		http.Error(w, "events: write all or none", http.StatusBadRequest)
		return
	}
	stories, err := l.stories(r.Context(), record, r.FormValue("group"))
	switch {
	case errors.Is(err, render.ErrNothingKnown):
		w.WriteHeader(http.StatusNoContent)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		latest := stories[len(stories)-1] // if several topics had this name, the latest counts
		_ = json.NewEncoder(w).Encode(l.explainHere(latest, events == "all"))
	}
}

func (l *Live) stories(ctx context.Context, record source.Record, group string) ([]*story.Story, error) {
	select {
	case l.searching <- struct{}{}:
		defer func() { <-l.searching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l.cfg.Stories != nil {
		return l.cfg.Stories(ctx, record, group)
	}
	log := source.Backlog(l.cfg.Open(ctx))
	defer log.Close()
	found, err := render.Find(log, record)
	if err != nil {
		return nil, err
	}
	return found.Stories(group)
}

func (l *Live) explainHere(s *story.Story, withEvents bool) explainedHere {
	out := explainedHere{EventCount: len(s.Events), Says: render.Headline(s), Coverage: render.Coverage(s.Proxies), Next: render.Next(s), Missing: []string{}}
	if withEvents {
		out.Explained = render.Explain(s)
	} else {
		out.Explained = render.ExplainWithoutEvents(s)
	}
	for _, lack := range s.Gaps {
		out.Missing = append(out.Missing, render.Lack(lack))
	}
	for _, stretch := range s.FoldedDeliveries() {
		if stretch.Omitted {
			sum := render.OmittedDeliveries(stretch.Items)
			out.Deliveries = append(out.Deliveries, toldDelivery{At: sum.At, Omitted: len(stretch.Items), Said: []render.Sentence{sum}})
			continue
		}
		for _, d := range stretch.Items {
			out.Deliveries = append(out.Deliveries, l.tell(s, d))
		}
	}
	return out
}

func (l *Live) tell(s *story.Story, d *story.Delivery) toldDelivery {
	actor := &d.To.Actor
	return toldDelivery{
		Count: d.Count, At: d.Began(), Said: render.Steps(s, d),
		LockMs: d.Lock.Milliseconds(), HeldMs: d.Held.Milliseconds(), Renewals: d.Renewals, Until: d.Until,
		Client: d.To.Client(), Principal: actor.Principal, Address: actor.Address, Proxy: d.To.Proxy.Instance,
		Member: l.Number(s.Record.Group, actor.MemberID),
	}
}
