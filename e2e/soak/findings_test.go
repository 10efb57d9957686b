package main

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
)

func TestWhichPausesMayBeChance(t *testing.T) {
	t.Parallel()
	const idle, busy = time.Second, 1600 * time.Millisecond
	for name, c := range map[string]struct {
		interval, earlierPause, length time.Duration
		want                           bool
	}{
		"an idle machine":                {interval: idle, length: mustBeNamed},
		"after an earlier fault":         {interval: idle, earlierPause: time.Minute, length: mustBeNamed},
		"a busy machine":                 {interval: busy, length: 14 * time.Second, want: true},
		"a busy machine, a longer pause": {interval: busy, length: 18 * time.Second},
		"a stall at any rate":            {interval: 5 * time.Second, length: alwaysNamed},
	} {
		at := time.Now()
		var deliveries []client.Event
		for i := range 60 {
			for partition := range int32(brokers) {
				deliveries = append(deliveries, client.Event{Partition: partition, At: at})
			}
			at = at.Add(c.interval)
			if i == 30 {
				at = at.Add(c.earlierPause)
			}
		}
		if got := mayBeChance(c.length, deliveries, at); got != c.want {
			t.Errorf("%s: mayBeChance(%v) = %v, want %v", name, c.length, got, c.want)
		}
	}
}
