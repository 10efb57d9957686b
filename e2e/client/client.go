package client

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// Kind is a client library.
type Kind string

// The kinds.
const (
	Java   Kind = "java"
	Python Kind = "python"
	Kgo    Kind = "kgo"
	// Kafkats fetches on one connection and acknowledges on another. It releases what its first fetch brings, so a test that
	// counts deliveries produces after the event "ready".
	Kafkats Kind = "kafkats"
)

// Kinds has the client libraries that most tests run. Kafkats has tests of its own.
var Kinds = []Kind{Java, Python, Kgo}

// The modes. In the implicit modes, the next poll or commit accepts the polled records. In the explicit modes, the
// client acknowledges each record by the pattern. ShareFetch carries the acknowledgements, except in the sync modes,
// where a commit follows each poll.
const (
	Implicit     = "implicit"
	ImplicitSync = "implicit-sync"
	Explicit     = "explicit"
	ExplicitSync = "explicit-sync"
	ExplicitEach = "explicit-each" // Java and Kafkats only: a commit follows each record
	Produce      = "produce"       // Kgo only: produce Count records instead
)

// Spec says how to run a client.
type Spec struct {
	Kind             Kind
	Bootstrap        string // host:port, separated by commas
	Topic, Group, ID string // ID is the client id
	Mode             string
	Count            int           // number of records to settle before the client ends; 0: run until Stop
	Seed             int           // shifts the pattern
	Rejects          int           // above 0: of each hundred records, this many are released first and rejected when they are redelivered; all others are accepted
	Poison           int           // above 0: records whose offset is a multiple of this are always released
	Hang             int           // Java only; above 0: it renews the records with this offset for ever
	Failures         int           // percent of the deliveries that are rejected, at random
	Retries          int           // percent of the deliveries that are released, at random; Java and Python only
	Outage           string        // all deliveries are rejected while this file exists
	FailFast         bool          // no time is spent on a record during the outage
	OutageEvery      int           // above 0: the outage concerns only offsets that are multiples of this
	MaxPoll          int           // maximum number of records in a poll; 0: 100
	Work             time.Duration // time spent on each record, in whole milliseconds; above 0, all records are accepted
	PollWork         time.Duration // time spent on each poll with records, however many those are
	Renew            bool
	PollErrors       bool          // it reports the errors of polls as poll_error, and goes on; not for Kafkats
	Defaults         bool          // the library keeps its own time-outs, back-off and prefetching
	RecordLimit      bool          // a fetch returns exactly MaxPoll records, not whole batches; not for Python
	Interval         time.Duration // producer only: pause between batches
	Size             int           // producer only: size in bytes of each record in every tenth batch
	Log              string        // file for the client's output
	Hosts            string        // a file like /etc/hosts, with more names
	Security
}

// Event is a line that a client prints.
type Event struct {
	Event string    // poll, poll_error, ack, result, commit, nodes, ready, error, closed
	At    time.Time `json:"-"` // when the line was read

	Topic         string
	Partition     int32
	Offset        int64   // ack
	DeliveryCount int     `json:"delivery_count"` // ack
	Type          string  // ack: accept, release, reject, renew
	Offsets       []int64 // result
	Error         *string // result, commit, error; nil: success
	Nodes         []string
	Settled       int // closed
}

// Client is a running client. The caller must call Wait or Stop.
type Client struct {
	Spec
	process *kafka.Process
	log     *os.File
	read    chan struct{} // closed when the output has been read to its end

	mu      sync.Mutex
	events  []Event
	settled map[Record]bool
	asked   map[Record]string
	bad     error // the first line that is not an Event
}

// Record is a record's partition and offset.
type Record struct {
	Partition int32
	Offset    int64
}

// Start starts a client.
func Start(ctx context.Context, s Spec) (*Client, error) {
	program, err := command(ctx, s.Kind)
	if err != nil {
		return nil, err
	}
	if s.Classpath != "" {
		program[slices.Index(program, "-cp")+1] += ":" + s.Classpath
	}
	env, err := resolving(ctx, s.Hosts)
	if err != nil {
		return nil, err
	}
	log, err := os.OpenFile(s.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	c := &Client{Spec: s, log: log, read: make(chan struct{}), settled: map[Record]bool{}, asked: map[Record]string{}}
	if c.process, err = kafka.Start(program[0], append(program[1:], s.args()...), kafka.ProcessOptions{Output: log, Stdout: w, Env: env}); err != nil {
		return nil, err
	}
	go c.lines(r)
	return c, nil
}

func (s Spec) args() []string {
	poll := s.MaxPoll
	if poll == 0 {
		poll = 100
	}
	a := []string{"--bootstrap", s.Bootstrap, "--topic", s.Topic, "--group", s.Group, "--client-id", s.ID, "--mode", s.Mode,
		"--count", strconv.Itoa(s.Count), "--seed", strconv.Itoa(s.Seed), "--max-poll", strconv.Itoa(poll),
		"--rejects", strconv.Itoa(s.Rejects), "--work", strconv.FormatInt(s.Work.Milliseconds(), 10),
		"--poison", strconv.Itoa(s.Poison)}
	a = append(a, s.Security.args()...)
	if s.Hang > 0 {
		a = append(a, "--hang", strconv.Itoa(s.Hang))
	}
	if s.Failures > 0 || s.Outage != "" {
		a = append(a, "--failures", strconv.Itoa(s.Failures), "--outage", s.Outage, "--outage-every", strconv.Itoa(max(s.OutageEvery, 1)))
	}
	if s.Retries > 0 {
		a = append(a, "--retries", strconv.Itoa(s.Retries))
	}
	if s.FailFast {
		a = append(a, "--fail-fast", "1")
	}
	if s.PollWork > 0 {
		a = append(a, "--poll-work", strconv.FormatInt(s.PollWork.Milliseconds(), 10))
	}
	if s.PollErrors {
		a = append(a, "--poll-errors", "report")
	}
	if s.Defaults {
		a = append(a, "--settings", "default")
	}
	if s.Kind == Python {
		return a
	}
	if s.RecordLimit {
		a = append(a, "--acquire", "record_limit")
	}
	if s.Kind == Java || s.Kind == Kafkats {
		return append(a, "--renew", strconv.FormatBool(s.Renew))
	}
	return append(a, "--renew="+strconv.FormatBool(s.Renew), "--interval", s.Interval.String(), "--size", strconv.Itoa(s.Size))
}

func (c *Client) lines(r io.ReadCloser) {
	defer close(c.read)
	defer r.Close()
	scan := bufio.NewScanner(r)
	scan.Buffer(nil, 1<<20)
	for scan.Scan() {
		fmt.Fprintln(c.log, scan.Text())
		var e Event
		err := json.Unmarshal(scan.Bytes(), &e)
		e.At = time.Now()
		c.mu.Lock()
		if err != nil && c.bad == nil {
			c.bad = fmt.Errorf("line %q: %w", scan.Text(), err)
		}
		c.events = append(c.events, e)
		c.count(e)
		c.mu.Unlock()
	}
	if err := scan.Err(); err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.bad = err
	}
}

// count counts settled records in the same way as the client.
func (c *Client) count(e Event) {
	switch {
	case e.Event == "ack":
		c.asked[Record{e.Partition, e.Offset}] = e.Type
	case e.Event == "result" && e.Error == nil:
		for _, o := range e.Offsets {
			r := Record{e.Partition, o}
			if t := c.asked[r]; t == "accept" || t == "reject" {
				c.settled[r] = true
			}
		}
	}
}

// PID returns the client's process id.
func (c *Client) PID() int { return c.process.PID() }

// Settled returns how many records the client has accepted or rejected with success so far.
func (c *Client) Settled() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.settled)
}

// Events returns the events so far.
func (c *Client) Events() []Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.events[:len(c.events):len(c.events)]
}

// Running reports whether the process is still running.
func (c *Client) Running() bool { return c.process.Running() }

// Wait waits until the client ends by itself. If ctx ends first, it kills the client.
func (c *Client) Wait(ctx context.Context) error { return c.ended(c.process.Wait(ctx)) }

// Stop sends SIGTERM and waits. The client closes its consumer first.
func (c *Client) Stop() error {
	err := c.process.Stop(40 * time.Second)
	if c.Kind == Java && err != nil && err.Error() == "exit status 143" {
		err = nil // a JVM that ends by SIGTERM has this status even after a clean end
	}
	return c.ended(err)
}

// Freeze stops the process for a time, as a long garbage collection does. Its connections stay open.
func (c *Client) Freeze(ctx context.Context, d time.Duration) error {
	if err := c.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	_ = kafka.Sleep(ctx, d)
	return c.process.Signal(syscall.SIGCONT)
}

// Kill ends the process at once. The client cannot close its consumer.
func (c *Client) Kill() error { return c.process.Kill() }

func (c *Client) ended(err error) error {
	<-c.read
	c.log.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		err = c.bad
	}
	if err == nil && (len(c.events) == 0 || c.events[len(c.events)-1].Event != "closed") {
		err = fmt.Errorf("its last line does not say that it closed")
	}
	if err != nil {
		return fmt.Errorf("%s client %s: %w\n%s", c.Kind, c.ID, err, kafka.Tail(c.Log, 30))
	}
	return nil
}
