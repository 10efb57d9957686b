package main

import (
	"context"
	"fmt"
	"net"
	"time"
)

const (
	floodTopic = "flood"
	floodBytes = 64 << 10 // size of a record; what ten members poll needs more memory than the policy has
	floodCount = 16_000
)

// flooded rejects a topic of large records through a proxy with small limits, whose dead-letter cluster accepts
// connections but never answers. It reports the peak of the resident memory.
func (d *dlqRun) flooded(ctx context.Context) error {
	if err := d.fill(ctx, floodTopic, floodCount, floodBytes); err != nil {
		return err
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer silent.Close()
	go hold(silent)
	if err := d.proxy(ctx, dlqFlooded, "dead letters to a cluster that does not answer", silent.Addr().String(), small); err != nil {
		return err
	}
	if err := d.cluster.ShareGroup(ctx, floodTopic, nil); err != nil {
		return err
	}
	d.say.now("flood")
	r, peak := d.running[dlqFlooded], 0.0
	c := crew{seeds: r.Addr, topic: floodTopic, group: floodTopic, members: d.members, rejects: 100, backlog: floodCount, pids: d.pids(r),
		window: time.Duration(d.flood * float64(time.Second)), watch: func(mib float64) { peak = max(peak, mib) }}
	if _, err := c.run(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, r.Logs())
	}
	d.report.Findings = append(d.report.Findings, fmt.Sprintf("flood: %d rejects of %d KiB, at most %.0f MiB resident", c.rejected.Load(), floodBytes>>10, peak))
	return nil
}

// hold accepts connections, and keeps them open until the listener is closed.
func hold(l net.Listener) {
	var all []net.Conn
	for {
		c, err := l.Accept()
		if err != nil {
			break
		}
		all = append(all, c)
	}
	for _, c := range all {
		c.Close()
	}
}
