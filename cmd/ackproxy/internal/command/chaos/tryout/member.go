package tryout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// member is one instance of the consumer. It has a proxy of its own, which tells whose process a request comes from.
// It is that proxy's guest and observer.
type member struct {
	*chaos.Policy // shared by all members

	trial  *trial
	number int
	app    *app.App
	served <-chan error
	audit  bytes.Buffer
	struck chan *chaos.ProcessFault // a fault whose signal was sent

	// trial.mu guards the rest.
	process   *process        // nil between two processes
	fetching  bool            // the process has sent a ShareFetch
	faulted   bool            // it is frozen, or is to be replaced
	ids       map[string]bool // its member ids
	batchTime time.Duration   // how long it last took from a delivery to an acknowledgement
}

var _ policy.LeaseObserver = (*member)(nil)

// serve starts the member's proxy. After a success, the caller must call close.
func (m *member) serve(ctx context.Context) (err error) {
	c, s, name := app.Embedded(m.trial.stage.brokers, &m.audit), m.trial.stage, "chaos"
	c.Drain.Timeout = time.Second // a killed consumer may have left connections
	if m.trial.Members > 1 {
		name = fmt.Sprintf("chaos-%d", m.number)
	}
	if m.app, err = app.New(ctx, c, zerolog.Nop(), app.Options{Instance: name, Observers: []policy.Observer{m}, Guest: m}); err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	m.app.DeliveryLimits().Broker = func(group string) (int, bool) { return s.limit, s.limit > 0 && group == s.Group }
	m.served = m.app.Start()
	return nil
}

func (m *member) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := m.app.Stop(ctx)
	if len(m.served) > 0 {
		err = errors.Join(err, <-m.served)
	}
	return err
}

func (m *member) limit() policy.DeliveryLimit { return m.app.DeliveryLimits().Of(m.trial.stage.Group) }

// run runs the consumer until ctx ends, and starts it again after a fault. An error says why it has ended earlier.
func (m *member) run(ctx context.Context) error {
	for t := m.trial; ctx.Err() == nil; {
		p, err := m.start()
		if err != nil {
			return fmt.Errorf("the consumer does not start: %w", err)
		}
		stopped := m.supervise(ctx, p)
		t.mu.Lock()
		ids := m.ids
		m.process, m.fetching = nil, false
		t.mu.Unlock()
		p.close()
		t.stage.removeMembers(ids)
		if stopped {
			return fmt.Errorf("the consumer stopped: %s", p.cmd.ProcessState)
		}
	}
	return nil
}

func (m *member) start() (p *process, err error) {
	t, address := m.trial, m.app.Server().Addr()
	var command []string
	for _, arg := range t.Command {
		command = append(command, t.expand(arg, address, m.number, func(s string) string { return s }))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m.ids, m.batchTime, m.faulted = map[string]bool{}, 0, false
	m.process, err = startProcess(command, environment(address), func(line []byte) { m.print(line, false) }, func(line []byte) { m.print(line, true) })
	return m.process, err
}

// supervise returns when the process is to be closed, and reports whether it has stopped by itself.
func (m *member) supervise(ctx context.Context, p *process) (stopped bool) {
	for {
		select {
		case f := <-m.struck:
			if m.complete(ctx, p, f); f.Do != chaos.Freeze {
				return false
			}
		case <-p.exited:
			if len(m.struck) == 0 {
				p.wait(ctx, 2*time.Second) // for the last output of its children
				return true
			}
		case <-ctx.Done():
			p.terminate()
			p.wait(context.Background(), stopTimeout)
			return false
		}
	}
}

func (m *member) print(line []byte, stderr bool) {
	t := m.trial
	if id, exact := t.ids.find(line); t.printed.add(id, exact, stderr) {
		m.working()
	}
	t.outputMu.Lock()
	defer t.outputMu.Unlock()
	if t.output.add(line); t.Output != nil {
		_, _ = t.Output.Write(line)
	}
}

// owns reports whether a connection is of the current process. The caller holds trial.mu.
func (m *member) owns(c *policy.Conn) bool {
	return m.process != nil && !c.Opened.Before(m.process.started)
}

// Decide implements policy.Policy.
func (m *member) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	if f := m.requested(r); f != nil && f.Do == chaos.Kill {
		// The consumer was faster than the signal. Without this request, it is as if it had died just before.
		return policy.Verdict{Close: policy.CloseBefore, Reason: "fault " + f.Name}, nil
	}
	return m.Policy.Decide(ctx, r)
}

// requested learns from a share request. It returns the fault that the request has triggered, or nil.
func (m *member) requested(r *policy.Request) *chaos.ProcessFault {
	t := m.trial
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.joined.IsZero() {
		t.joined = time.Now()
	}
	if string(r.GroupID) != t.stage.Group {
		t.otherGroup = string(r.GroupID)
		return nil
	}
	if !m.owns(r.Conn) {
		return nil
	}
	m.ids[string(r.MemberID)] = true
	if !m.fetching && r.Carrier == policy.ShareFetch {
		m.fetching = true
		t.book.resetClock()
	}
	if len(r.Partitions) == 0 {
		return nil
	}
	if held := r.Partitions[0].Acquired; len(held) > 0 {
		m.batchTime = time.Since(held[0].Acquired)
	}
	return m.strikeIfDue()
}

// Delivered implements policy.LeaseObserver.
func (m *member) Delivered(d *policy.Delivery) {
	if s := m.trial.stage; d.Group == s.Group && d.TopicID == s.topicID {
		m.trial.book.delivered(d)
		m.event(chaos.AfterDelivery, d.Client.Conn)
	}
}

// Lapsed implements policy.LeaseObserver. The group's start offset tells whether the broker has given up a record.
func (*member) Lapsed(*policy.Lapse) {}

// Observe implements policy.Observer.
func (m *member) Observe(o *policy.Outcome) {
	s, accepted := m.trial.stage, false
	if o.Decision == nil || string(o.Request.GroupID) != s.Group {
		return
	}
	for i := range o.Decision.Partitions {
		if d := &o.Decision.Partitions[i]; d.TopicID == s.topicID {
			accepted = m.trial.book.acknowledged(o, d, m.limit()) || accepted
		}
	}
	if accepted {
		m.event(chaos.AfterAcknowledgement, o.Request.Conn)
	}
}
