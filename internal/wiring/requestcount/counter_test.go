package requestcount

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

type recorder struct {
	policy.Observer
	counts  []*Count
	answers []int64
}

func (r *recorder) Counted(count any) {
	c := count.(*Count)
	r.counts = append(r.counts, c)
	r.answers = append(r.answers, c.Responses)
}

func newCounter() (*Counter, *recorder) {
	r := new(recorder)
	return New([]policy.Observer{new(recorder), r}), r // a later observer must get the counts, too
}

func at(second int) time.Time { return time.Unix(int64(1000+second), 0) }

func source(principal, group string) *Source {
	return &Source{
		Client: policy.Client{Conn: &policy.Conn{Client: "host:1"}, Principal: policy.Principal{Name: principal}},
		Group:  group,
		Member: "m",
	}
}

// answerOnce uses a new connection.
func answerOnce(c *Counter, s *Source, api, code int16, second int) {
	(&Connection{Counter: c}).RecordResult(s, Result{API: api, Code: code}, "", at(second), at(second))
}

func TestErrorsSpanConnections(t *testing.T) {
	c, got := newCounter()
	for second := range 25 {
		answerOnce(c, source("a", "g"), codec.KeyShareGroupHeartbeat, 81, second)
		c.Sweep(at(second), second == 24)
	}
	if !slices.Equal(got.answers, []int64{1, 10, 10, 4}) {
		t.Errorf("responses in each count: got %v, want [1 10 10 4]", got.answers)
	}
}

func TestConfirmed(t *testing.T) {
	const heartbeat, find = codec.KeyShareGroupHeartbeat, codec.KeyFindCoordinator
	for name, one := range map[string]struct {
		earlier, later *Source
		api, code      int16 // of the earlier answer
		want           bool
	}{
		"same principal":   {source("a", "g"), source("a", "g"), heartbeat, 0, true},
		"full group":       {source("a", "g"), source("a", "g"), heartbeat, 81, true},
		"other principal":  {source("a", "g"), source("b", "g"), heartbeat, 0, false},
		"other group":      {source("a", "h"), source("a", "g"), heartbeat, 0, false},
		"anonymous":        {source("", "g"), source("", "g"), heartbeat, 0, false},
		"only Describe":    {source("a", "g"), source("a", "g"), find, 15, false},
		"before the check": {source("a", "g"), source("a", "g"), heartbeat, 42, false},
		"unknown code":     {source("a", "g"), source("a", "g"), heartbeat, 999, false},
	} {
		c, got := newCounter()
		answerOnce(c, one.earlier, one.api, one.code, 0)
		c.Sweep(at(0), true)
		answerOnce(c, one.later, find, 30, 1)
		c.Sweep(at(1), true)
		if last := got.counts[len(got.counts)-1]; last.Code != 30 || last.Confirmed != one.want {
			t.Errorf("%s: got %+v, want code 30 and Confirmed = %v", name, last, one.want)
		}
	}
}

func TestInventedNames(t *testing.T) {
	const invented = 10000
	for principals, most := range map[int]int{
		1:        2 * unauthorizedQuota.perOwner,
		invented: 2 * unauthorizedQuota.total,
	} {
		c, got := newCounter()
		for i := range invented {
			answerOnce(c, source(fmt.Sprint(i%principals), fmt.Sprint(i)), codec.KeyFindCoordinator, 30, 0)
		}

		answerOnce(c, source("honest", "full"), codec.KeyShareGroupHeartbeat, 81, 0)
		answerOnce(c, source("honest", "denied"), codec.KeyFindCoordinator, 30, 0)
		c.Sweep(at(0), false)

		sum, named := int64(0), map[string]bool{}
		for _, count := range got.counts {
			sum += count.Responses
			named[count.Group] = count.Member != ""
		}

		if sum != invented+2 || len(got.counts) > most+3 || !named["full"] || principals == 1 && !named["denied"] {
			t.Errorf("%d principals: got %d responses in %d counts, named %v, %v, want %d in at most %d, with names",
				principals, sum, len(got.counts), named["full"], named["denied"], invented+2, most+3)
		}

		c.Sweep(at(10), false)
		if len(c.entries)+len(c.used) > 0 {
			t.Errorf("%d entries and %d accounts stay", len(c.entries), len(c.used))
		}
	}
}

func TestFetchesWithoutRecords(t *testing.T) {
	for name, one := range map[string]struct {
		fetches, recordsEvery int
		want                  []int64
	}{
		"busy":               {200, 5, nil},
		"idle, then silent":  {205, 1000, []int64{10, 10, 20, 40, 60, 60, 5}},
		"idle, then records": {35, 35, []int64{10, 10, 14}},
	} {
		c, got := newCounter()
		conn := Connection{Counter: c}
		for second := 1; second <= one.fetches+10; second++ {
			if second <= one.fetches {
				conn.RecordFetch(source("a", "g"), second%one.recordsEvery == 0, at(second-1), at(second))
			}
			c.Sweep(at(second), false)
		}

		if !slices.Equal(got.answers, one.want) || slices.ContainsFunc(got.counts, func(c *Count) bool {
			return c.MaxLatency != time.Second
		}) {
			t.Errorf("%s: got counts %v, want %v, each with a latency of 1s", name, got.answers, one.want)
		}
	}
}

func TestGroupsOnOneConnectionAreCountedSeparately(t *testing.T) {
	c, got := newCounter()
	conn := Connection{Counter: c}
	for _, group := range []string{"g", "h", "g"} {
		conn.RecordFetch(source("a", group), false, at(0), at(30))
	}
	c.Sweep(at(30), true)

	fetches := map[string]int64{}
	for _, count := range got.counts {
		fetches[count.Group] += count.Responses
	}
	if want := map[string]int64{"g": 2, "h": 1}; !maps.Equal(fetches, want) {
		t.Errorf("fetches: got %v, want %v", fetches, want)
	}
}

func TestFetchAfterPause(t *testing.T) {
	c, got := newCounter()
	conn := Connection{Counter: c}
	conn.RecordFetch(source("a", "g"), true, at(0), at(0))
	c.Sweep(at(20), false)
	conn.RecordFetch(source("a", "g"), false, at(0), at(30))
	c.Sweep(at(30), false)
	if len(got.counts) != 1 || got.counts[0].MaxLatency != 30*time.Second {
		t.Errorf("counts: got %v, want one with a latency of 30s", got.counts)
	}
}

func TestFetchAllocatesNothing(t *testing.T) {
	c, _ := newCounter()
	conn, s := Connection{Counter: c}, source("a", "g")
	if n := testing.AllocsPerRun(100, func() {
		onStack := *s
		conn.RecordFetch(&onStack, false, at(0), at(0))
		conn.RecordFetch(&onStack, true, at(0), at(0))
	}); n > 0 {
		t.Errorf("allocations: got %v, want 0", n)
	}
}

func TestUnansweredFetchesOfTooManyGroups(t *testing.T) {
	const groups = 2000
	c, got := newCounter()
	for i := range groups {
		s, connection := source("a", fmt.Sprint(i)), &Connection{Counter: c}
		connection.RecordFetch(s, true, at(0), at(0))
		connection.RecordUnansweredFetch(s, at(0), at(1))
	}

	c.Sweep(at(1), true)
	var lines, fetches int64
	for _, count := range got.counts {
		if count.Unanswered {
			lines++
			fetches += count.Responses
		}
	}

	if lines != 513 || fetches != groups {
		t.Errorf("%d lines count %d fetches, want 512 lines with a group and one without, for %d",
			lines, fetches, groups)
	}
}
