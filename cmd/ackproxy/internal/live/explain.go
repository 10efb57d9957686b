package live

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// explainedHere is the answer for the live page: the output of "explain -o json", and the sentences of the text output.
type explainedHere struct {
	render.Explained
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
}

// explain answers with the story of one record in a group, made from recent events.
func (l *Live) explain(w http.ResponseWriter, r *http.Request) {
	record, err := auditlog.ParseRecord(r.FormValue("topic") + "/" + r.FormValue("partition") + "/" + r.FormValue("offset"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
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
		_ = json.NewEncoder(w).Encode(l.explainHere(stories[len(stories)-1])) // if several topics had this name, the latest counts
	}
}

func (l *Live) stories(ctx context.Context, record auditlog.Record, group string) ([]*story.Story, error) {
	if l.cfg.Stories != nil {
		return l.cfg.Stories(ctx, record, group)
	}
	log := auditlog.Backlog(l.cfg.Open(ctx))
	defer log.Close()
	found, err := render.Find(log, record)
	if err != nil {
		return nil, err
	}
	return found.Stories(group)
}

func (l *Live) explainHere(s *story.Story) explainedHere {
	out := explainedHere{Explained: render.Explain(s), Says: render.Headline(s), Coverage: render.Coverage(s.Proxies), Next: render.Next(s), Missing: []string{}}
	for _, lack := range s.Lacks {
		out.Missing = append(out.Missing, render.Lack(lack))
	}
	for _, d := range s.Deliveries {
		a := &d.To.Actor
		told := toldDelivery{Count: d.Count, At: d.Began(), LockMs: d.Lock.Milliseconds(), Client: d.To.Client(), Principal: a.Principal, Address: a.Address,
			Member: l.Number(s.Record.Group, a.MemberID), Said: render.Steps(s, d), Proxy: d.To.Proxy.Instance}
		if len(d.Steps) > 0 {
			told.HeldMs = d.Steps[0].Held.Milliseconds()
		}
		out.Deliveries = append(out.Deliveries, told)
	}
	return out
}
