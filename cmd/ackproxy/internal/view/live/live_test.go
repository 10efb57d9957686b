package live

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

func auditor(t *testing.T) *audit.Auditor {
	t.Helper()
	a, err := audit.New(audit.Config{TopicName: func(codec.UUID) (string, bool) {
		return "orders", true
	}})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// delivered returns a delivery that just happened.
func delivered(first, last int64) *policy.Delivery {
	now := time.Now()
	client := policy.Client{Conn: &policy.Conn{ID: "c-1"}, ClientID: "billing-1"}
	return &policy.Delivery{Client: &client, Group: "billing", Member: "m", TopicID: codec.UUID{1}, Partition: 3,
		Acquired: []policy.Acquisition{
			{First: first, Last: last, DeliveryCount: 1, Acquired: now, LockUntil: now.Add(30 * time.Second)},
		}}
}

func watched(l *Live) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.activeFeed != nil
}

// TestNoViewers checks that the log is read only while somebody watches, and a little longer.
func TestNoViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := auditor(t)
		defer a.Close(t.Context())

		followers := 0
		l := New(Config{Open: func(ctx context.Context) source.Source {
			followers++
			return source.Follow(ctx, a.Follow())
		}})

		synctest.Wait()
		if followers != 0 {
			t.Error("the log was opened before the first viewer came")
		}

		first := l.addViewer()
		l.removeViewer()
		time.Sleep(feedLinger / 2)

		if again := l.addViewer(); again != first {
			t.Error("a viewer that returned soon got a new feed, want the same one")
		}

		time.Sleep(2 * feedLinger)
		l.removeViewer()
		if !watched(l) {
			t.Error("the feed has stopped, want it to run while there is a viewer")
		}

		time.Sleep(feedLinger + 2*time.Second)
		synctest.Wait()
		if watched(l) {
			t.Error("the feed still runs, want it stopped after the last viewer has left")
		}
	})
}

// TestStream reads the data for a viewer: first everything, then the changes, until the log ends.
func TestStream(t *testing.T) {
	a := auditor(t)
	l := New(Config{Open: opener(a), About: func() About { return About{Cluster: "here", Bootstrap: "localhost:1"} }})
	server := httptest.NewServer(l)
	defer server.Close()

	answer, err := http.Get(server.URL + "?open=billing/orders/3&size=5")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if got := answer.Header.Get("X-Accel-Buffering"); got != "no" {
		t.Errorf("X-Accel-Buffering: got %q, want no", got)
	}

	events := bufio.NewScanner(answer.Body)
	events.Buffer(nil, 1<<20)
	next := func() (parts map[string]json.RawMessage) {
		for events.Scan() {
			if data, ok := strings.CutPrefix(events.Text(), "data: "); ok {
				if err := json.Unmarshal([]byte(data), &parts); err != nil {
					t.Fatal(err)
				}
				return parts
			}
		}
		return nil
	}

	first := next()
	for _, name := range []string{"time", "proxy", "windows", "attention", "groups", "rates"} {
		if first[name] == nil {
			t.Errorf("the first event has no %s", name)
		}
	}

	a.Delivered(delivered(7, 9))
	var open struct {
		Start, End int64
		Members    map[string]string
		Runs       [][]any
	}

	for open.Runs == nil {
		parts := next()
		if parts == nil {
			t.Fatal("the stream ended before it sent the open window's ranges")
		}
		if parts["proxy"] != nil {
			t.Error("the unchanged part \"proxy\" was sent again, want it only once")
		}

		if parts["open"] != nil {
			if err := json.Unmarshal(parts["open"], &open); err != nil {
				t.Fatal(err)
			}
		}
	}

	if fmt.Sprint(open.Start, open.End, open.Members, open.Runs[0][:5]) != "7 9 map[0:billing-1] [7 9 acquired 1 0]" {
		t.Errorf("open window: got %+v, want offsets 7 to 9 acquired by billing-1", open)
	}
	if err := a.Close(t.Context()); err != nil {
		t.Error(err)
	}

	for next() != nil { // otherwise this would never end
	}
}

// TestUnprovenClaims checks that unproven claims of clients do not appear on the page.
func TestUnprovenClaims(t *testing.T) {
	b := broker{now: time.Now()}
	m := newModel()
	for i, line := range []string{
		b.ack("stranger", 0, 9, "accept", "", `{"state":"refused","error_name":"GROUP_AUTHORIZATION_FAILED"}`),
		b.ack("stranger", 0, 9, "accept", "", `{"state":"unknown"}`),
	} {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if m.addEvent(e); m.windows.Len()+m.members.Len()+len(m.rates.errors)+len(m.notes) > 0 {
			t.Errorf("unconfirmed event %d: got %d windows, %d members, errors %v and notes %v, want none",
				i, m.windows.Len(), m.members.Len(), m.rates.errors, m.notes)
		}
	}
}

// TestImpossibleOffsets checks that impossible ranges need no memory.
func TestImpossibleOffsets(t *testing.T) {
	b := broker{now: time.Now()}
	m := newModel()
	for _, line := range []string{
		b.event("share.acquire", "m", `"lease":{"ranges":[{"first":5,"last":9,"count":1}],"lock_timeout_ms":30000}`),
		b.ack("m", 0, 1<<60, "accept", "", `{"state":"accepted"}`),
		b.event("share.acquire", "m",
			`"lease":{"ranges":[{"first":9,"last":5,"count":1},{"first":"9007199254740993","last":"9007199254740999","count":1}]}`),
	} {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		m.addEvent(e)
	}

	w := m.windows.Values()[0]
	if first, last := w.unsettledBounds(m.storyScope(w)); first != 5 || last != 9 || m.size != 1 {
		t.Errorf("window: got offsets %d to %d and size %d, want 5 to 9 and 1", first, last, m.size)
	}
}

// TestWindowIsBounded checks that old records are forgotten, even if one of them was never settled.
func TestWindowIsBounded(t *testing.T) {
	b := broker{now: time.Now()}
	m := newModel()
	got := func(first int) {
		e, err := story.Parse([]byte(b.event("share.acquire", "m",
			fmt.Sprintf(`"lease":{"ranges":[{"first":%d,"last":%d,"count":1}],"lock_timeout_ms":30000}`,
				first, first+1))))
		if err != nil {
			t.Fatal(err)
		}
		m.addEvent(e)
	}

	for first := 0; first < 10*maxWindowRecords; first += 100 {
		got(first)
	}

	w := m.windows.Values()[0]
	if first, last := w.unsettledBounds(m.storyScope(w)); last-first > maxWindowRecords || m.size != len(w.ranges) ||
		len(w.ranges) > maxWindowRecords/100+1 {
		t.Errorf("window: got offsets %d to %d in %d ranges and model size %d, want it within maxWindowRecords and each range counted",
			first, last, len(w.ranges), m.size)
	}
	if !slices.IsSortedFunc(w.ranges, func(a, b deliveryRange) int { return int(a.first - b.first) }) {
		t.Error("the window's ranges are out of order, want ascending offsets")
	}
}

// TestRuns checks that equal neighbours form one run, that held records name their member, and that gaps are unknown.
func TestRuns(t *testing.T) {
	b, m := broker{now: time.UnixMilli(1000)}, newModel()
	got := func(ranges string) string {
		return b.event("share.acquire", "m", `"lease":{"ranges":[`+ranges+`],"lock_timeout_ms":8000}`)
	}
	feedLines(t, m, got(`{"first":9,"last":9,"count":1}`), b.gap())
	b.now = b.now.Add(time.Microsecond)
	feedLines(t, m, got(`{"first":1,"last":2,"count":1},{"first":6,"last":7,"count":1}`),
		got(`{"first":3,"last":3,"count":1},{"first":4,"last":4,"count":2},{"first":8,"last":8,"count":1}`),
		b.ack("m", 1, 4, "accept", "", `{"state":"accepted"}`))

	text, err := json.Marshal(m.windowView(m.windows.Values()[0], b.now).Runs)
	if want := `[[1,3,"accepted",1],[4,4,"accepted",2],[5,5,"unknown",0],[6,7,"acquired",1,0,9000],[8,8,"acquired",1,0,9000],[9,9,"unknown",1]]`; err != nil ||
		string(text) != want {
		t.Errorf("ranges as JSON: got error %v and %s, want %s", err, text, want)
	}
}

// TestRatesOfGroup checks that the rates are those of the chosen group, or of all groups.
func TestRatesOfGroup(t *testing.T) {
	b, m := broker{now: time.Now()}, newModel()
	for _, group := range []string{"g", "h"} {
		line := b.ack("m", 0, 9, "accept", `{"first":0,"last":9,"count":1}`, `{"state":"accepted"}`)
		e, err := story.Parse([]byte(strings.ReplaceAll(line, `"group":"g"`, fmt.Sprintf(`"group":%q`, group))))
		if err != nil {
			t.Fatal(err)
		}
		m.addEvent(e)
	}

	for filter, want := range map[string]float64{"": 4, "orders": 4, "h": 2} {
		if got := m.ratesView(filter, b.now.Add(rateStep)).Series["accept"]; len(got) != 1 || got[0] != want {
			t.Errorf("Accept rates for the filter %q: got %v, want [%v]", filter, got, want)
		}
	}
}

func opener(a *audit.Auditor) func(context.Context) source.Source {
	return func(ctx context.Context) source.Source { return source.Follow(ctx, a.Follow()) }
}

func feedLines(t *testing.T, m *model, lines ...string) {
	t.Helper()
	for _, line := range lines {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		m.addEvent(e)
	}
}
