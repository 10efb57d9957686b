package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// searchResult is the body of /search: what a text names, and the groups that have it.
type searchResult struct {
	Kind   string   `json:"kind"`   // record, group, topic, member or proxy; empty if nothing was found
	Groups []string `json:"groups"` // sorted, and at most maxGroupRows
}

// serveSearch responds with the groups for a record (record=) or a name (name=).
func (l *Live) serveSearch(w http.ResponseWriter, r *http.Request) {
	f := l.addViewer()
	defer l.removeViewer()
	f.awaitBacklog(r.Context())

	var result searchResult
	if text := r.FormValue("record"); text == "" {
		proxies := l.cfg.rosterOrEmpty()
		result = f.searchName(r.FormValue("name"), proxies, l.cfg.currentOpenLetters(&proxies))
	} else {
		record, err := source.ParseRecord(text)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if result, err = l.searchRecord(r.Context(), f, record); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
	}

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(result) // it fails only if the reader has left
}

func newSearchResult(kind string, groups map[string]bool) searchResult {
	names := append([]string{}, slices.Sorted(maps.Keys(groups))...)
	return searchResult{Kind: kind, Groups: names[:min(len(names), maxGroupRows)]}
}

// searchRecord returns the groups that have received a record, or else those that read its topic.
func (l *Live) searchRecord(ctx context.Context, f *feed, record source.Record) (searchResult, error) {
	receivers, readers := f.groupsOfRecord(record)
	if len(receivers) == 0 { // the log may reach further back than the model
		stories, err := l.findStories(ctx, record, "")
		if err != nil && !errors.Is(err, render.ErrNothingKnown) {
			return searchResult{}, err
		}
		for _, s := range stories {
			receivers[s.Record.Group] = true
		}
	}

	if len(receivers) == 0 {
		return newSearchResult("record", readers), nil
	}
	return newSearchResult("record", receivers), nil
}

// groupsOfRecord returns the groups that have come as far as a record, and all that read its topic.
func (f *feed) groupsOfRecord(record source.Record) (receivers, readers map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	receivers = map[string]bool{}
	readers = map[string]bool{}
	for _, w := range f.model.windows.Values() {
		if w.topic != record.Topic {
			continue
		}
		readers[w.group] = true
		if w.partition == record.Partition && w.lastOffset() >= record.Offset {
			receivers[w.group] = true
		}
	}

	for i := range f.model.analysis.latest.Topics {
		if t := &f.model.analysis.latest.Topics[i]; t.Topic == record.Topic {
			readers[t.Group] = true
		}
	}
	return receivers, readers
}

// searchName returns the first kind of thing that has exactly this name. Only if there is none, case is ignored, and
// then a part of a name is enough.
func (f *feed) searchName(text string, proxies roster.Roster, letters openLetters) searchResult {
	f.mu.Lock()
	defer f.mu.Unlock()

	lower := strings.ToLower(text)
	names := f.model.searchableNames(proxies, letters)
	for _, matches := range []func(name string) bool{
		func(name string) bool { return name == text },
		func(name string) bool { return strings.EqualFold(name, text) },
		func(name string) bool { return strings.Contains(strings.ToLower(name), lower) },
	} {
		for _, kind := range []string{"group", "topic", "proxy", "member"} {
			groups := map[string]bool{}
			for _, n := range names {
				if n.kind == kind && matches(n.name) {
					groups[n.group] = true
				}
			}
			if len(groups) > 0 {
				delete(groups, "") // a proxy need not serve a group
				return newSearchResult(kind, groups)
			}
		}
	}
	return newSearchResult("", nil)
}

type searchableName struct{ kind, name, group string }

func (m *model) searchableNames(proxies roster.Roster, letters openLetters) (names []searchableName) {
	add := func(kind, name, group string) {
		names = append(names, searchableName{kind: kind, name: name, group: group})
	}

	for i := range m.analysis.latest.Topics {
		t := &m.analysis.latest.Topics[i]
		add("group", t.Group, t.Group)
		add("topic", t.Topic, t.Group)
	}

	for _, w := range m.windows.Values() {
		add("group", w.group, w.group)
		add("topic", w.topic, w.group)
		add("topic", w.partitionName(), w.group)
	}

	for _, actor := range m.namedMembers() {
		add("member", actor.client, actor.group)
		add("member", actor.id, actor.group)
	}

	for _, group := range letters.groupsWithDeadLetters() {
		add("group", group, group)
	}
	for group := range findPauseRules(&proxies, time.Now()).namedGroups() {
		add("group", group, group)
	}

	for _, p := range proxies.Proxies {
		add("proxy", p.Name, "")
		for _, group := range p.Groups {
			add("proxy", p.Name, group)
		}
	}
	return names
}

// namedMembers returns the members whose names the page may show, also if they have left. Some come twice.
func (m *model) namedMembers() []*member {
	members := m.members.Values()
	for _, facts := range m.facts.Values() {
		for i := range facts.failed { // these outlast their members
			members = append(members, facts.failed[i].holder)
		}
	}
	return members
}

// partitionName returns the window's name within its group, such as orders/3.
func (w *partitionWindow) partitionName() string { return w.id[len(w.group)+1:] }

// lastOffset returns the highest delivered offset, or -1.
func (w *partitionWindow) lastOffset() int64 {
	if len(w.ranges) == 0 {
		return -1
	}
	return w.ranges[len(w.ranges)-1].last
}

// preferExact returns the items that a search names exactly, or all if it names none.
func preferExact[T any](items []T, isExact func(T) bool) []T {
	if !slices.ContainsFunc(items, isExact) {
		return items
	}
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !isExact(item) })
}

// The reasons why a record has no story. /explain sends one in absenceHeader.
const (
	absenceHeader = "Ackproxy-Absence"

	absenceNotDelivered = "not_delivered" // the group has not come as far
	absenceTooOld       = "too_old"       // the group is past the record
	absenceUnknown      = "unknown"
)

// explainAbsence says why the recent events have nothing about a record in a group.
func (l *Live) explainAbsence(record source.Record, group string) string {
	reason := absenceUnknown
	l.withFeed(func(f *feed) {
		isCurrent := f.unreadEventsWarning(time.Now(), &l.cfg) == ""
		lastDelivered, settledBelow := f.model.progressOf(group, record)
		switch {
		case record.Offset <= lastDelivered, record.Offset < settledBelow:
			reason = absenceTooOld
		case isCurrent && (lastDelivered >= 0 || settledBelow >= 0):
			reason = absenceNotDelivered
		}
	})
	return reason
}

// progressOf returns how far a group has come in the partition of a record, by the log and by the brokers. A value is
// -1 if it is not known.
func (m *model) progressOf(group string, record source.Record) (lastDelivered, settledBelow int64) {
	lastDelivered = -1
	id := fmt.Sprintf("%s/%s/%d", group, record.Topic, record.Partition)
	for _, w := range m.windows.Values() { // if several topics had this name, the latest counts
		if w.id == id {
			lastDelivered = w.lastOffset()
		}
	}

	if m.brokers == nil {
		return lastDelivered, -1
	}
	if snapshot := m.brokers(); snapshot != nil && snapshot.Groups[group] != nil {
		for _, p := range snapshot.Groups[group].Partitions {
			if p.Topic == record.Topic && p.Partition == record.Partition {
				return lastDelivered, p.Passed()
			}
		}
	}
	return lastDelivered, -1
}
