package tryout

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// member is one instance of the consumer. It has a proxy of its own, which tells whose process a request comes from. It is that proxy's dynamic policy and observer.
type member struct {
	*chaos.Policy // shared by all members

	trial  *trial
	number int
	app    *app.App
	served <-chan error
	audit  bytes.Buffer
	struck chan *strike // a fault whose signal was sent

	// trial.mu guards the rest.
	current   *instance          // nil between two processes
	fault     *strike            // the process is frozen, or is to be replaced; otherwise nil
	struckIDs map[string]*strike // by member id: the fault that should have silenced the member
}

// instance is one start of the consumer's command. trial.mu guards its fields.
type instance struct {
	*process
	ids      map[string]bool // its member ids
	fetching bool            // it has sent a ShareFetch
	outsider string          // the process that connects, if the command has not started it

	lastKey   time.Time // when it last printed a key; zero before the first one, and after a freeze
	busySince time.Time // its first delivery, its last acknowledgement, or the end of a freeze
	resumed   time.Time // the end of its last freeze
}

var _ policy.LeaseObserver = (*member)(nil)

// serve starts the member's proxy. After a success, the caller must call close.
func (m *member) serve(ctx context.Context) (err error) {
	c := m.trial.stage.proxyConfig(&m.audit)
	s := m.trial.stage
	name := "chaos"
	c.Drain.Timeout = time.Second // a killed consumer may have left connections
	if m.trial.Members > 1 {
		name = fmt.Sprintf("chaos-%d", m.number)
	}
	// Tests that share a range of ports can choose the same one.
	for range 5 {
		err = m.newProxy(ctx, c, name)
		if err == nil || !m.trial.Ports.Limited() {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	m.app.DeliveryLimits().Broker = s.limitOf
	m.served = m.app.Start()
	return nil
}

func (m *member) newProxy(ctx context.Context, c config.Config, name string) (err error) {
	nodes := m.trial.stage.nodes
	if err := m.trial.Ports.Assign(&c, nodes); err != nil {
		return err
	}
	m.audit.Reset()
	m.app, err = app.New(ctx, c, zerolog.Nop(), app.Options{Instance: name, Observers: []policy.Observer{m}, Guest: m})
	if err == nil && len(m.app.Server().Listeners()) <= len(nodes) {
		m.app.Close()
		return errors.New("--ports: other processes keep taking the free ports: name a wider range")
	}
	return err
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
		m.current = nil
		fault := m.fault
		t.mu.Unlock()
		p.close()
		if fault != nil && fault.Do != chaos.Freeze {
			m.confirmEnd(ctx, fault)
		}
		t.stage.removeMembers(p.ids)
		if stopped != nil {
			return stopped
		}
	}
	return nil
}

func (m *member) start() (*instance, error) {
	t, address := m.trial, m.app.Server().Addr()
	var command []string
	for _, arg := range t.Command {
		command = append(command, t.expand(arg, address, m.number, func(s string) string { return s }))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m.fault = nil
	p, err := startProcess(command, environment(address), func(line outputLine) { m.print(line, false) }, func(line outputLine) { m.print(line, true) })
	if err != nil {
		return nil, err
	}
	m.current = &instance{process: p, ids: map[string]bool{}}
	return m.current, nil
}

// supervise returns when the process is to be closed. An error says that it has stopped by itself.
func (m *member) supervise(ctx context.Context, p *instance) error {
	for {
		select {
		case s := <-m.struck:
			m.complete(ctx, p, s)
			if s.Do != chaos.Freeze {
				return nil
			}
		case <-p.exited:
			if len(m.struck) == 0 {
				hint := ""
				if p.cmd.ProcessState.Success() && p.running() {
					hint = ". Its command has left processes in the background: keep the consumer in the foreground"
				}
				p.wait(ctx, 2*time.Second) // for the last output of its children
				return fmt.Errorf("the consumer stopped: %s%s", p.cmd.ProcessState, hint)
			}
		case <-ctx.Done():
			p.stop(context.Background(), p.askToStop(), stopTimeout)
			return nil
		}
	}
}

func (m *member) print(output outputLine, stderr bool) {
	t := m.trial
	line := output.text
	if t.printed.add(output, stderr) {
		m.printedKey()
	}
	t.outputMu.Lock()
	defer t.outputMu.Unlock()
	t.output.add(line)
	if t.Output != nil {
		_, _ = t.Output.Write(line)
	}
}

// printedKey records that the consumer has printed a key.
func (m *member) printedKey() {
	t := m.trial
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if m.fault != nil {
		t.schedule.noteLateKey(m.fault, now)
		return
	}
	if m.current == nil {
		return
	}
	if !m.current.lastKey.IsZero() {
		t.pace.keys.add(now.Sub(m.current.lastKey))
	}
	m.current.lastKey = now
	if !t.pace.keysComeInBursts() { // a kill in a burst would only cut off the report of finished work
		m.event(chaos.AfterWork)
		m.strikeIfDue()
	}
}

// owns reports whether a connection is of the current process. The caller holds trial.mu.
func (m *member) owns(c *policy.Conn) bool {
	return m.current != nil && !c.Opened.Before(m.current.started)
}

// Decide implements policy.Policy.
func (m *member) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	if s := m.requested(r); s != nil {
		return policy.Verdict{Close: policy.CloseBefore, Reason: "fault " + s.Name}, nil
	}
	return m.Policy.Decide(ctx, r)
}

// onShareRequest updates the test's state from a request. If a fault must keep the request from the broker, it returns that fault.
func (m *member) requested(r *policy.Request) *strike {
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
	id := string(r.MemberID)
	if s := m.struckIDs[id]; s != nil {
		t.schedule.noteRequest(s, r)
	}
	if !m.owns(r.Conn) {
		return nil
	}
	p := m.current
	if !p.ids[id] {
		if m.fault != nil && m.fault.Do != chaos.Freeze {
			return m.fault // a wrapper has started the consumer again, and is about to be stopped
		}
		p.ids[id] = true
		p.outsider = cmp.Or(p.outsider, p.identify(portOf(r.Conn.Client), m.listenerPort(r.Conn)))
		t.direct = p.printsDirectly()
	}
	if !p.fetching && r.Carrier == policy.ShareFetch {
		p.fetching = true
		t.book.resetClock()
	}
	if len(r.Partitions) == 0 {
		return nil
	}
	m.measure(r)
	if s := m.strikeIfDue(); s != nil && s.Do == chaos.Kill {
		return s // the consumer was faster than the signal. Without this request, it is as if it had died just before
	}
	return nil
}

// listenerPort returns the port that a client has connected to.
func (m *member) listenerPort(c *policy.Conn) int {
	for _, l := range m.app.Server().Listeners() {
		if l.Name == c.Listener {
			return portOf(l.Addr)
		}
	}
	return 0
}

func portOf(address string) int {
	parsed, _ := netip.ParseAddrPort(address) // no socket has the port 0
	return int(parsed.Port())
}

// Delivered implements policy.LeaseObserver.
func (m *member) Delivered(d *policy.Delivery) {
	t := m.trial
	if d.Group != t.stage.Group || d.TopicID != t.stage.topicID {
		return
	}
	records := t.book.delivered(d)
	t.mu.Lock()
	defer t.mu.Unlock()
	if !m.owns(d.Client.Conn) {
		return
	}
	if m.current.busySince.IsZero() {
		m.current.busySince = time.Now()
	}
	m.limitWait(records)
	m.event(chaos.AfterDelivery)
}

// Lapsed implements policy.LeaseObserver. The group's start offset tells whether the broker has archived a record.
func (*member) Lapsed(*policy.Lapse) {}

// Observe implements policy.Observer.
func (m *member) Observe(o *policy.Outcome) {
	s := m.trial.stage
	accepted := false
	if o.Decision == nil || string(o.Request.GroupID) != s.Group {
		return
	}
	for i := range o.Decision.Partitions {
		if d := &o.Decision.Partitions[i]; d.TopicID == s.topicID {
			accepted = m.trial.book.acknowledged(o, d, m.limit()) || accepted
		}
	}
	m.trial.mu.Lock()
	defer m.trial.mu.Unlock()
	if !accepted || !m.owns(o.Request.Conn) {
		return
	}
	m.event(chaos.AfterAcknowledgement)
	if !m.trial.pace.keysShowWork() {
		m.event(chaos.AfterWork)
	}
}
