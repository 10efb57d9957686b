package findings

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// read adds lines as the command does, and then destroys them, so that a string that was not copied shows.
func read(t testing.TB, a *Analyzer, lines []string) *Analyzer {
	t.Helper()
	var buffer []byte
	e := new(story.Event)
	for _, line := range lines {
		buffer = append(buffer[:0], line...)
		err := story.ParseInto(e, buffer)
		if err != nil {
			t.Fatalf("ParseInto failed with %v for %s", err, line)
		}
		a.Add(e)
		clear(buffer)
	}

	return a
}

func proxyOfLine(line string) string {
	_, rest, _ := strings.Cut(line, `"instance":"`)
	return rest[:strings.IndexByte(rest, '"')]
}

// orders returns the ways in which the lines of a log may arrive.
func orders(lines []string) map[string][]string {
	byProxy := slices.Clone(lines)
	slices.SortStableFunc(byProxy, func(a, b string) int { return strings.Compare(proxyOfLine(a), proxyOfLine(b)) })
	backwards := slices.Clone(lines)
	slices.SortStableFunc(backwards, func(a, b string) int { return strings.Compare(proxyOfLine(b), proxyOfLine(a)) })
	rotated := slices.Collect(slices.Chunk(byProxy, max(len(lines)/7, 1)))
	slices.Reverse(rotated)
	return map[string][]string{
		"by time": lines, "by proxy": byProxy, "by proxy, backwards": backwards,
		"newest file first": slices.Concat(rotated...), "twice": slices.Concat(byProxy, lines),
	}
}

// brief returns the findings in a form that a test can write.
func brief(r *Report) string {
	var all []string
	for _, f := range r.Findings {
		text := string(f.Kind)
		switch f.Kind {
		case Blocked:
			text += " " + f.Example.String() + " " + f.Proxy
		case Outlier:
			text += " " + f.Proxy + "/" + f.ClientID
		case LogIncomplete:
			text += " " + f.Proxy
		case Repeated, Lost:
			text += " " + strings.TrimPrefix(fmt.Sprint(f.Causes), "map")
		}

		all = append(all, text)
	}

	return strings.Join(all, "; ")
}

// expect checks the findings of a log in each order of its lines, and returns the report for the order of time.
func expect(t *testing.T, l *Log, o ledger.Options, outside ledger.ExternalFacts, want string) (byTime *Report) {
	t.Helper()
	for order, lines := range orders(l.Lines()) {
		r := read(t, New(o), lines).Snapshot(outside)
		if got := brief(r); got != want {
			t.Errorf("%s:\n got %s\nwant %s", order, got, want)
		}
		if order == "by time" {
			byTime = r
		}
	}
	return byTime
}

// traffic writes the work of members on one partition.
type traffic struct {
	rng  *rand.Rand
	next int64
}

func newTraffic(seed uint64) *traffic { return &traffic{rng: rand.New(rand.NewPCG(seed, 1))} }

func (t *traffic) deliver(m Consumer, at float64, size int) *Delivery {
	t.next += int64(size)
	return m.Deliver(at, t.next-int64(size), t.next-1, 1)
}

// work adds a batch every so many seconds. The member releases a share of the records, and these are not seen again.
func (t *traffic) work(m Consumer, from, to, every float64, size int, releases float64) {
	for at := from + t.rng.Float64()*every; at < to; at += every {
		t.deliver(m, at, size).AckEach(at+0.05, func(int64) string {
			if t.rng.Float64() < releases {
				return "release"
			}
			return "accept"
		})
	}
}

// addAll adds those lines of a text that can be parsed.
func addAll(a *Analyzer, log []byte) {
	e := new(story.Event)
	for line := range bytes.Lines(log) {
		if story.ParseInto(e, line) == nil {
			a.Add(e)
		}
	}
}
