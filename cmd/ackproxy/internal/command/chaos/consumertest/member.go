package consumertest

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

// member is one instance of the consumer. It has a proxy of its own, which tells whose process a request comes from. It
// is that proxy's dynamic policy and observer.
type member struct {
	*chaos.Policy // shared by all members

	trial    *trial
	number   int
	app      *app.App
	serveErr <-chan error
	audit    bytes.Buffer
	injected chan *injectedFault // a fault whose signal was sent

	// trial.mu guards the rest.
	current          *consumerProcess          // nil between two processes
	fault            *injectedFault            // the process is frozen, or is to be replaced; otherwise nil
	faultsByMemberID map[string]*injectedFault // by member id: the fault that should have silenced the member
}

// consumerProcess is one start of the consumer's command. trial.mu guards its fields.
type consumerProcess struct {
	*process
	memberIDs map[string]bool // its member ids
	fetching  bool            // it has sent a ShareFetch
	outsider  string          // the process that connects, if the command has not started it

	lastKeyAt time.Time // when it last printed a key; zero before the first one, and after a freeze
	busySince time.Time // its first delivery, its last acknowledgement, or the end of a freeze
	resumedAt time.Time // the end of its last freeze
	fetchedAt time.Time // its latest ShareFetch

	signals []*injectedFault // the faults whose signal it got
}

var _ policy.LeaseObserver = (*member)(nil)

// startProxy starts the member's proxy. After a success, the caller must call close.
func (m *member) startProxy(ctx context.Context) (err error) {
	c := m.trial.cluster.proxyConfig(&m.audit)
	s := m.trial.cluster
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

	m.app.DeliveryLimits().Broker = s.groupDeliveryLimit
	m.serveErr = m.app.Start()
	return nil
}

func (m *member) newProxy(ctx context.Context, c config.Config, name string) (err error) {
	nodes := m.trial.cluster.nodes
	if err := m.trial.Ports.Assign(&c, nodes); err != nil {
		return err
	}
	m.audit.Reset()
	m.app, err = app.New(ctx, c, zerolog.Nop(), app.Options{
		Instance:      name,
		Observers:     []policy.Observer{m},
		DynamicPolicy: m,
	})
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
	if len(m.serveErr) > 0 {
		err = errors.Join(err, <-m.serveErr)
	}
	return err
}

func (m *member) deliveryLimit() policy.DeliveryLimit {
	return m.app.DeliveryLimits().Of(m.trial.cluster.Group)
}

// runConsumer runs the consumer until ctx ends, and starts it again after a fault. An error says why it has ended
// earlier.
func (m *member) runConsumer(ctx context.Context) error {
	for t := m.trial; ctx.Err() == nil; {
		p, err := m.startConsumer()
		if err != nil {
			return fmt.Errorf("the consumer does not start: %w", err)
		}

		stopped := m.superviseConsumer(ctx, p)
		t.mu.Lock()
		m.current = nil
		fault := m.fault
		t.mu.Unlock()

		p.close()
		if fault != nil && fault.Do != chaos.Freeze {
			m.awaitDisconnectAfterSignal(ctx, fault)
		}

		t.cluster.removeMembers(p.memberIDs)
		if stopped != nil {
			return stopped
		}
	}

	return nil
}

func (m *member) startConsumer() (*consumerProcess, error) {
	t, address := m.trial, m.app.Server().Addr()
	var command []string
	for _, arg := range t.Command {
		command = append(command, t.expandPlaceholders(arg, address, m.number, func(s string) string { return s }))
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	m.fault = nil
	p, err := startProcess(command, commandEnv(address), func(line outputLine) {
		m.handleOutputLine(line, false)
	}, func(line outputLine) { m.handleOutputLine(line, true) })
	if err != nil {
		return nil, err
	}

	m.current = &consumerProcess{process: p, memberIDs: map[string]bool{}}
	return m.current, nil
}

// superviseConsumer returns when the process is to be closed. An error says that it has stopped by itself.
func (m *member) superviseConsumer(ctx context.Context, p *consumerProcess) error {
	for {
		select {
		case s := <-m.injected:
			m.finishFault(ctx, p, s)
			if s.Do != chaos.Freeze {
				return nil
			}
		case <-p.exited:
			if len(m.injected) == 0 {
				hint := ""
				if p.cmd.ProcessState.Success() && p.isRunning() {
					hint = ". Its command has left processes in the background: keep the consumer in the foreground"
				}
				p.waitForExit(ctx, 2*time.Second) // for the last output of its children
				return fmt.Errorf("the consumer stopped: %s%s", p.cmd.ProcessState, hint)
			}
		case <-ctx.Done():
			p.awaitStopOrKill(context.Background(), p.sendSIGTERM(), stopTimeout)
			return nil
		}
	}
}

func (m *member) handleOutputLine(output outputLine, stderr bool) {
	t := m.trial
	line := output.text
	if t.printed.addLine(output, stderr) {
		m.onKeyPrinted()
	}
	t.outputMu.Lock()
	defer t.outputMu.Unlock()
	t.output.add(line)
	if t.Output != nil {
		_, _ = t.Output.Write(line)
	}
}

// onKeyPrinted records that the consumer has printed a key.
func (m *member) onKeyPrinted() {
	t := m.trial
	now := time.Now()

	t.mu.Lock()
	defer t.mu.Unlock()

	if m.fault != nil {
		t.schedule.checkKeyAfterSignal(m.fault, now)
		return
	}
	if m.current == nil {
		return
	}
	if !m.current.lastKeyAt.IsZero() {
		t.pace.keys.add(now.Sub(m.current.lastKeyAt))
	}

	m.current.lastKeyAt = now
	if !t.pace.keysComeInBursts() { // a kill in a burst would only cut off the report of finished work
		m.countEventForNextFault(chaos.AfterWork)
		m.injectFaultIfDue()
	}
}

// isCurrentProcessConn reports whether a connection is of the current process. The caller holds trial.mu.
func (m *member) isCurrentProcessConn(c *policy.Conn) bool {
	return m.current != nil && !c.Opened.Before(m.current.startedAt)
}

// Decide implements policy.Policy.
func (m *member) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	if s := m.onShareRequest(r); s != nil {
		return policy.Verdict{Close: policy.CloseBefore, Reason: "fault " + s.Name}, nil
	}
	return m.Policy.Decide(ctx, r)
}

// onShareRequest updates the test's state from a request. If a fault must keep the request from the broker, it returns
// that fault.
func (m *member) onShareRequest(r *policy.Request) *injectedFault {
	t := m.trial
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.firstRequestAt.IsZero() {
		t.firstRequestAt = time.Now()
	}
	if string(r.GroupID) != t.cluster.Group {
		t.otherGroup = string(r.GroupID)
		return nil
	}

	id := string(r.MemberID)
	if s := m.faultsByMemberID[id]; s != nil {
		t.schedule.checkRequestAfterSignal(s, r)
	}
	if !m.isCurrentProcessConn(r.Conn) {
		return nil
	}

	p := m.current
	if !p.memberIDs[id] {
		if m.fault != nil && m.fault.Do != chaos.Freeze {
			return m.fault // a wrapper has started the consumer again, and is about to be stopped
		}
		p.memberIDs[id] = true
		p.outsider = cmp.Or(p.outsider, p.identifyClientProcess(parsePort(r.Conn.Client), m.listenerPort(r.Conn)))
		t.printsDirectly = p.printsDirectly()
	}

	if !p.fetching && r.Carrier == policy.ShareFetch {
		p.fetching = true
		t.tracker.restartStallTimer()
	}
	if r.Carrier == policy.ShareFetch {
		p.fetchedAt = time.Now()
	}
	if len(r.Partitions) == 0 {
		return nil
	}

	m.samplePace(r)
	if s := m.injectFaultIfDue(); s != nil && s.Do == chaos.Kill {
		return s // the consumer was faster than the signal. Without this request, it is as if it had died just before
	}

	for i := range r.Partitions {
		if r.Partitions[i].TopicID == t.cluster.topicID {
			m.endHolds(&r.Partitions[i])
		}
	}
	return nil
}

// listenerPort returns the port that a client has connected to.
func (m *member) listenerPort(c *policy.Conn) int {
	for _, l := range m.app.Server().Listeners() {
		if l.Name == c.Listener {
			return parsePort(l.Addr)
		}
	}
	return 0
}

func parsePort(address string) int {
	parsed, _ := netip.ParseAddrPort(address) // no socket has the port 0
	return int(parsed.Port())
}

// Delivered implements policy.LeaseObserver.
func (m *member) Delivered(d *policy.Delivery) {
	t := m.trial
	if d.Group != t.cluster.Group || d.TopicID != t.cluster.topicID {
		return
	}

	records := t.tracker.recordDelivery(d)
	t.mu.Lock()
	defer t.mu.Unlock()

	if !m.isCurrentProcessConn(d.Client.Conn) {
		return
	}
	if m.current.busySince.IsZero() {
		m.current.busySince = time.Now()
	}

	m.beginHolds(d)
	m.injectEarlyIfConsumerIsFast(records)
	m.countEventForNextFault(chaos.AfterDelivery)
}

// Lapsed implements policy.LeaseObserver. The group's start offset tells whether the broker has archived a record.
func (*member) Lapsed(*policy.Lapse) {}

// Observe implements policy.Observer.
func (m *member) Observe(o *policy.Outcome) {
	s := m.trial.cluster
	accepted := false
	if o.Decision == nil || string(o.Request.GroupID) != s.Group {
		return
	}

	for i := range o.Decision.Partitions {
		if d := &o.Decision.Partitions[i]; d.TopicID == s.topicID {
			accepted = m.trial.tracker.recordAckOutcome(o, d, m.deliveryLimit()) || accepted
		}
	}

	m.trial.mu.Lock()
	defer m.trial.mu.Unlock()

	if !m.isCurrentProcessConn(o.Request.Conn) {
		return
	}
	for i := range o.Decision.Partitions {
		if d := &o.Decision.Partitions[i]; d.TopicID == s.topicID {
			m.markFailedAcks(o, d)
		}
	}
	if !accepted {
		return
	}

	m.countEventForNextFault(chaos.AfterAcknowledgement)
	if !m.trial.pace.keysShowWork() {
		m.countEventForNextFault(chaos.AfterWork)
	}
}
