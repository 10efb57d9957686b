package coverage

import (
	"testing"
	"time"
)

func TestUnansweredFetchesAreCountedOnce(t *testing.T) {
	inControl, inAck, elsewhere := fetchSource{broker: 1}, fetchSource{broker: 1, inAck: true}, fetchSource{broker: 2}
	type line struct {
		stream string
		source fetchSource
	}

	for name, c := range map[string]struct {
		lines []line
		want  int64
	}{
		"both kinds of line of one proxy": {[]line{{"a/1", inControl}, {"a/1", inAck}}, 1},
		"one kind, twice":                 {[]line{{"a/1", inAck}, {"a/1", inAck}, {"a/1", inControl}}, 2},
		"two proxies with the same kind":  {[]line{{"a/1", inControl}, {"b/1", inControl}}, 2},
		"two proxies with a kind each":    {[]line{{"a/1", inControl}, {"b/1", inAck}}, 2},
		"two brokers":                     {[]line{{"a/1", inControl}, {"a/1", elsewhere}}, 1},
	} {
		start := time.Unix(1000, 0)
		var all Unanswered
		for i, l := range c.lines {
			at := start.Add(time.Duration(i+1) * time.Second)
			all = all.With(Fetches{Stream: l.stream, From: at, To: at, Count: 1, source: l.source})
		}
		if got, _ := all.DeliveriesUsedSince(start, "a/1", 0); got != c.want {
			t.Errorf("%s: they may have used up %d deliveries, want %d", name, got, c.want)
		}
	}
}
