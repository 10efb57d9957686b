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
type explainResponse struct {
	render.Explained
	EventCount int            `json:"event_count"`
	Says       string         `json:"says"` // the state in words
	Deliveries []deliveryView `json:"deliveries"`
	Next       string         `json:"next"`
	Coverage   string         `json:"coverage"`         // whose logs were read
	Missing    []string       `json:"missing"`          // what the log lacks
	Unread     string         `json:"unread,omitempty"` // what "explain" may know beyond this response
}

type deliveryView struct {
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

// serveExplain responds with the story of one record in a group, made from recent events. With events=none, the
// response has a bounded size.
func (l *Live) serveExplain(w http.ResponseWriter, r *http.Request) {
	record, err := source.ParseRecord(r.FormValue("topic") + "/" + r.FormValue("partition") + "/" +
		r.FormValue("offset"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	events := cmp.Or(r.FormValue("events"), "all")
	if events != "all" && events != "none" {
		http.Error(w, "events: write all or none", http.StatusBadRequest)
		return
	}

	stories, err := l.findStories(r.Context(), record, r.FormValue("group"))
	switch {
	case errors.Is(err, render.ErrNothingKnown):
		w.Header().Set(absenceHeader, l.explainAbsence(record, r.FormValue("group")))
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(http.StatusNoContent)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		latest := stories[len(stories)-1] // if several topics had this name, the latest counts
		response := l.buildExplainResponse(latest, events == "all")
		response.Says += describeEarlierTopics(stories)
		_ = json.NewEncoder(w).Encode(response)
	}
}

// describeEarlierTopics keeps the record of a recreated topic from passing for the one that has failed in the old topic.
func describeEarlierTopics(stories []*story.Story) (text string) {
	latest := stories[len(stories)-1].Record
	for _, s := range stories {
		if s.Record.Group == latest.Group && s.Record.TopicID != latest.TopicID {
			text += " (in an earlier topic of this name, another record had this offset: " + render.Headline(s) + ")"
		}
	}
	return text
}

func (l *Live) findStories(ctx context.Context, record source.Record, group string) ([]*story.Story, error) {
	select {
	case l.searchSlots <- struct{}{}:
		defer func() { <-l.searchSlots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if l.cfg.Stories != nil {
		return l.cfg.Stories(ctx, record, group)
	}

	stories, err := searchLog(source.Backlog(l.cfg.Open(ctx)), record, group)
	if !errors.Is(err, render.ErrNothingKnown) || l.cfg.OpenOlder == nil {
		return stories, err
	}
	if l.explainAbsence(record, group) == absenceNotDelivered {
		return nil, err
	}

	older := l.cfg.OpenOlder()
	if older == nil {
		return nil, err
	}
	return searchLog(older, record, group)
}

// searchLog searches a log to its end, and closes it.
func searchLog(log source.Source, record source.Record, group string) ([]*story.Story, error) {
	defer log.Close()

	found, err := render.Find(log, record)
	if err != nil {
		return nil, err
	}
	return found.Stories(group)
}

func (l *Live) buildExplainResponse(s *story.Story, withEvents bool) explainResponse {
	out := explainResponse{
		EventCount: len(s.Events),
		Says:       render.Headline(s),
		Coverage:   render.DescribeCoverage(s.Proxies),
		Next:       render.DescribeOutlook(s),
		Missing:    []string{},
	}

	if isFailure(s.State) {
		out.Unread = "This page has not read the redrive history, so the record may have been replayed or discarded " +
			"since. With access to the brokers, the command below reads it."
	}

	if withEvents {
		out.Explained = render.Explain(s)
	} else {
		out.Explained = render.ExplainWithoutEvents(s)
	}

	for _, gap := range s.Gaps {
		out.Missing = append(out.Missing, render.DescribeGap(gap))
	}

	for _, stretch := range s.FoldedDeliveries() {
		if stretch.Omitted {
			sum := render.OmittedDeliveries(stretch.Items)
			out.Deliveries = append(out.Deliveries, deliveryView{
				At:      sum.At,
				Omitted: len(stretch.Items),
				Said:    []render.Sentence{sum},
			})
			continue
		}

		for _, d := range stretch.Items {
			out.Deliveries = append(out.Deliveries, l.buildDeliveryView(s, d))
		}
	}

	return out
}

func (l *Live) buildDeliveryView(s *story.Story, d *story.Delivery) deliveryView {
	actor := &d.To.Actor
	return deliveryView{
		Count:     d.Count,
		At:        d.Began(),
		Said:      render.DescribeSteps(s, d),
		LockMs:    d.Lock.Milliseconds(),
		HeldMs:    d.Held.Milliseconds(),
		Renewals:  d.Renewals,
		Until:     d.Until,
		Client:    d.To.Client(),
		Principal: actor.Principal,
		Address:   actor.Address,
		Proxy:     d.To.Proxy.Instance,
		Member:    l.MemberNumber(s.Record.Group, actor.MemberID),
	}
}
