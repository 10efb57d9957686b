// Package load is the benchmark's client. One thread keeps a number of requests outstanding on each of many
// connections. It checks the correlation id and the size of every answer, and measures the time.
package load

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/hist"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
)

// Spec describes the load.
type Spec struct {
	Addr         string
	TLS          bool
	ServerName   string // for TLS
	Kind         frames.Kind
	ShareVersion int16
	FirstMember  int            // the number of the first connection's member
	FirstRequest int32          // the number of each connection's first request, from which the offsets follow
	Conns, Depth int            // Depth: requests outstanding on each connection
	Rate         float64        // requests per second over all connections; 0: as many as possible
	Warm, Run    time.Duration  // time before and during the measurement
	AtLeast      uint64         // the measurement continues until this many requests are answered
	Watch        map[string]int // processes, by name, whose CPU time is measured
	Hold         []int          // instead of load: for each step, open this many connections, send one request on each, and wait for a line
}

// Result is what was measured.
type Result struct {
	Error         string // if it is set, the other fields have no meaning
	Requests      uint64
	Answered      uint64 // also before and after the measurement, but without the first request of each connection
	NextRequest   int32  // a FirstRequest that gives another run new offsets
	Seconds       float64
	P50, P99, Max time.Duration
	CPU           map[string]float64 // in seconds, by name; "generator" is this process
	BytesOut      uint64             // in frames sent to the proxy during the measurement
	BytesIn       uint64
}

// stall is how long to wait for any answer before the run fails.
const stall = 10 * time.Second

// conn is one connection.
type conn struct {
	fd     int
	member int
	wire   epoll.Wire
	in     epoll.Inbox
	sent   []time.Time // when each outstanding request was sent; a ring of Depth elements
	ids    []int32     // working memory of Depth elements
	next   int32       // requests that were sent
	expect int32       // answers that have arrived
	owed   int         // requests that may be sent now
	off    int         // bytes of the first of these that were already sent
	full   bool        // the socket accepts no more; an event will tell when it does
}

// loop is the state of one run.
type loop struct {
	spec           Spec
	poll           *epoll.Poll
	opening, train *epoll.Train
	answer         int // size of an answer
	conns          []*conn
	current        *conn
	now            time.Time
	answered       int // answers on the current connection in this turn
	whole          func(*epoll.Head) error
	buf            []byte
	measuring      bool
	stopping       bool
	tokens         float64 // requests that Rate allows now
	turn           int     // connection that gets the next token
	lastAt         time.Time
	progress       time.Time
	hist           hist.H
}

// Run generates the load. It calls gate after each step of Spec.Hold.
func Run(spec Spec, gate func(word string) error) (Result, error) {
	pair, err := frames.Build(spec.Kind, spec.ShareVersion)
	if err != nil {
		return Result{}, err
	}
	l := &loop{spec: spec, answer: len(pair.Response.Bytes), buf: make([]byte, 64<<10)}
	l.opening = epoll.NewTrain(pair.Opening.Bytes, pair.Opening.Stamp)
	l.train = epoll.NewTrain(pair.Request.Bytes, pair.Request.Stamp)
	l.whole = l.frame
	if l.poll, err = epoll.New(); err != nil {
		return Result{}, err
	}
	defer l.close()
	if len(spec.Hold) > 0 {
		return Result{}, l.hold(spec.Hold, gate)
	}
	// Each connection gets an answer first, so that the cost of connecting is not measured.
	if err := l.hold([]int{spec.Conns}, func(string) error { return nil }); err != nil {
		return Result{}, err
	}
	return l.measure()
}

func (l *loop) measure() (Result, error) {
	for _, c := range l.conns {
		if l.spec.Rate == 0 {
			c.owed = l.spec.Depth
		}
		if err := l.send(c); err != nil {
			return Result{}, err
		}
	}
	if err := l.turnUntil(time.Now().Add(l.spec.Warm), 0); err != nil {
		return Result{}, err
	}
	before, err := proc.CPUOf(l.spec.Watch)
	if err != nil {
		return Result{}, err
	}
	start := time.Now()
	l.measuring = true
	if err := l.turnUntil(start.Add(l.spec.Run), l.spec.AtLeast); err != nil {
		return Result{}, err
	}
	l.measuring = false
	end := time.Now()
	after, err := proc.CPUOf(l.spec.Watch)
	if err != nil {
		return Result{}, err
	}
	r := l.result(end.Sub(start))
	for name := range after {
		r.CPU[name] = (after[name] - before[name]).Seconds()
	}
	err = l.finish()
	for _, c := range l.conns {
		r.Answered += uint64(c.expect - 1)
		r.NextRequest = max(r.NextRequest, l.spec.FirstRequest+c.next)
	}
	return r, err
}

func (l *loop) result(d time.Duration) Result {
	h := &l.hist
	return Result{Requests: h.N(), Seconds: d.Seconds(), P50: h.Quantile(.5), P99: h.Quantile(.99), Max: h.Max(),
		CPU: map[string]float64{}, BytesOut: h.N() * uint64(l.train.Frame()), BytesIn: h.N() * uint64(l.answer)}
}

// finish waits for the outstanding answers, so that the connections end normally.
func (l *loop) finish() error {
	l.stopping, l.progress = true, time.Now()
	for _, c := range l.conns {
		c.owed = min(c.owed, min(c.off, 1)) // a request that was partly sent has to be completed
		for c.expect != c.next || c.off > 0 {
			if err := l.once(100); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *loop) connect(upTo int) error {
	addr, err := netip.ParseAddrPort(l.spec.Addr)
	if err != nil {
		return err
	}
	for len(l.conns) < upTo {
		fd, err := epoll.Connect(addr)
		if err != nil {
			return err
		}
		depth := max(l.spec.Depth, 1)
		c := &conn{fd: fd, member: (l.spec.FirstMember + len(l.conns)) % frames.MaxMembers, wire: epoll.Socket(fd), sent: make([]time.Time, depth), ids: make([]int32, depth)}
		l.conns = append(l.conns, c)
		if l.spec.TLS {
			if c.wire, err = epoll.Secure(fd, l.spec.ServerName); err != nil {
				return err
			}
		}
		if err := l.poll.Add(fd, int32(len(l.conns)-1)); err != nil {
			return err
		}
	}
	return nil
}

// hold keeps connections open that are idle after one answer.
func (l *loop) hold(steps []int, gate func(string) error) error {
	for _, n := range steps {
		for have := len(l.conns); have < n; have = len(l.conns) { // in steps, because proxies may be slow to connect to the broker
			if err := l.connect(min(have+64, n)); err != nil {
				return fmt.Errorf("with %d connections: %w", have, err)
			}
			for _, c := range l.conns[have:] {
				c.owed = 1
				if err := l.send(c); err != nil {
					return err
				}
			}
			if err := l.finish(); err != nil {
				return fmt.Errorf("with %d connections: %w", have, err)
			}
			l.stopping = false
		}
		if err := gate(fmt.Sprintf("held %d", n)); err != nil {
			return err
		}
	}
	return nil
}

func (l *loop) close() {
	for _, c := range l.conns {
		epoll.Close(c.fd)
	}
}

var errStalled = errors.New("no answer for 10 s")
