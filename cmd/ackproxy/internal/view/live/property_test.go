package live

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// simulation plays a broker with members behind proxies whose clocks differ. It knows the true state of each offset.
type simulation struct {
	*rand.Rand
	proxies []*logtest.Consumer
	limit   int
	now     float64
	truth   [12]story.State
}

func simulate(seed uint64) *simulation {
	s := &simulation{Rand: rand.New(rand.NewPCG(seed, 7))}
	s.limit = 2 + s.IntN(5)
	for i := range 1 + s.IntN(3) {
		p := logtest.Sidecar(fmt.Sprint("p", i))
		p.Skew = float64(s.IntN(5) - 2)
		p.Limit = s.limit
		s.proxies = append(s.proxies, p)
	}

	for range 1 + s.IntN(2) { // the second time, the group was reset
		s.deliver(0, int64(len(s.truth)-1), 1)
		s.now += 60
	}
	return s
}

// deliver delivers offsets, and lets each part of them end in its own way.
func (s *simulation) deliver(first, last int64, count int) {
	s.now += 0.01 + s.Float64()/2
	d := s.proxies[s.IntN(len(s.proxies))].Deliver(s.now, first, last, count)
	end := s.now
	for ; d.First <= last; d.First = d.Last + 1 {
		d.Last, s.now = d.First+s.Int64N(last-d.First+1), d.At+0.01+s.Float64()/2
		state, next := s.end(d)
		if state.Waiting() && next > s.limit {
			state = story.Archived
		}

		for o := d.First; o <= d.Last; o++ {
			s.truth[o] = state
			if next == s.limit && next == count { // the former leader may archive it, or the new one deliver it
				s.truth[o] = story.Unknown
			}
		}

		if state.Waiting() && s.IntN(6) > 0 {
			s.deliver(d.First, d.Last, next)
		}
		end = max(end, s.now)
	}

	s.now = end
}

// end ends a delivery. It returns the state, and the count of the next delivery.
func (s *simulation) end(d *logtest.Delivery) (story.State, int) {
	switch s.IntN(10) {
	case 0:
		d.Ack(s.now, "accept", logtest.Accepted)
		return story.Accepted, 0
	case 1:
		d.Ack(s.now, "reject", logtest.Accepted)
		return story.Rejected, 0
	case 2:
		d.Ack(s.now, "accept", logtest.NotLeader)
		d.Lapse(d.At+logtest.SidecarLock+2, "leader_changed")
		return story.Lapsed, d.Count
	case 3:
		s.now = d.At + logtest.SidecarLock
		d.Ack(s.now+1, "accept", logtest.Refused)
		d.Lapse(s.now+2, "lock_timeout")
		return story.Lapsed, d.Count + 1
	case 4:
		d.Lapse(s.now, "connection_closed")
		return story.Lapsed, d.Count + 1
	}

	d.Ack(s.now, "release", logtest.Accepted)
	return story.Released, d.Count + 1
}

// files cuts the logs into files, repeats some, and returns their lines with the files in any order.
func (s *simulation) files() []string {
	var files [][]string
	for _, p := range s.proxies {
		for file := range slices.Chunk(p.Written(), 1+s.IntN(10)) {
			files = append(files, file, file[s.IntN(len(file)+1):])
		}
	}
	s.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	return slices.Concat(files...)
}

// The page and explain agree with each other and with the broker, whatever the order of files and however lines are
// repeated. Only a crash may hide a state that the deliveries decide.
func TestAnyOrderOfFiles(t *testing.T) {
	seen := map[story.State]int{}
	for seed := range uint64(testenv.Rounds(200, 40)) {
		s, m, crash := simulate(seed), newModel(), seed%4 == 0
		if crash {
			s.proxies[0].Crash(s.Float64() * s.now)
		}

		feedLines(t, m, s.files()...)
		w := m.windows.Values()[0]
		for _, r := range w.ranges {
			found, err := render.Find(source.NewReader(strings.NewReader(strings.Join(s.files(), "")), nil),
				source.Record{Topic: "orders", Offset: r.last})
			if err != nil {
				t.Fatal(err)
			}

			stories, err := found.Stories("g")
			if err != nil {
				t.Fatal(err)
			}

			page, truth := r.Result(m.storyScope(w)), s.truth[r.first]
			if seen[page.State]++; page != stories[0].Result ||
				page.State != truth && !(crash && truth.Waiting() && page.State == story.Unknown) {
				render.PrintStories(t.Output(), stories, false)
				t.Fatalf("seed %d: offset %d is %s, and the page has %+v", seed, r.first, truth, page)
			}
		}
	}

	if len(seen) != 6 {
		t.Errorf("states covered: got %v, want 6", seen)
	}
}
