package logtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"
)

// Proxy writes the lines of one sidecar with one member. Times and durations vary as they do in real lines, so that
// they compress no better. A copy goes on from the same line.
type Proxy struct {
	Name, Group, Topic string
	Partition          int32
	Unnamed            bool // the lines have only the id of the topic
	Now                time.Time
	Restarts           int // makes the id of the stream differ

	seq uint64
}

func (p *Proxy) runID() string { return fmt.Sprintf("%08x", 0x0a1b2c3d+p.Restarts) }

// Stream returns the id of the proxy's stream.
func (p *Proxy) Stream() string { return p.Name + "/" + p.runID() }

// TopicID returns the id of the topic.
func (p *Proxy) TopicID() string { return TopicID(p.Topic) }

// advanceClock moves the clock on by less than maxStep, and returns the new time in seconds since Start.
func (p *Proxy) advanceClock(maxStep time.Duration) float64 {
	if p.Now.IsZero() {
		p.Now = time.Now()
	}
	p.Now = p.Now.Add(time.Duration(rand.NewPCG(p.seq, uint64(p.Partition)).Uint64() % uint64(maxStep)))
	return float64(p.Now.UnixMicro()-Start.UnixMicro()) / 1e6
}

// appendLines appends what script lets the member do.
func (p *Proxy) appendLines(dst []byte, script func(Consumer)) []byte {
	lines := bytes.NewBuffer(dst)
	log := Log{Lock: 30, To: lines, runID: p.runID(), lastSeqs: map[string]uint64{p.Name: p.seq}}
	m := log.Member(p.Name)
	m.Group = p.Group
	m.Topic = p.Topic
	m.Partition = int(p.Partition)
	m.WithoutTopicName = p.Unnamed
	script(m)
	p.seq = log.lastSeqs[p.Name]
	return lines.Bytes()
}

// Acquire appends the event for a delivery.
func (p *Proxy) Acquire(dst []byte, first, last int64, count int) []byte {
	return p.appendLines(dst, func(m Consumer) { m.Deliver(p.advanceClock(time.Millisecond), first, last, count) })
}

// Settle appends the lines for a delivery, and for an acknowledgement of this type that the broker accepts.
func (p *Proxy) Settle(dst []byte, first, last int64, count int, typ string) []byte {
	return p.appendLines(dst, func(m Consumer) {
		d := m.Deliver(p.advanceClock(time.Millisecond), first, last, count)
		requested := p.advanceClock(70 * time.Millisecond)
		d.responseSeconds = p.advanceClock(9*time.Millisecond) - requested
		d.Ack(requested, typ)
	})
}
