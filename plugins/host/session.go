package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/ackproxy/ackproxy/internal/wiring/pluginhook"
	"github.com/ackproxy/ackproxy/plugins/internal/wire"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
)

const (
	grace     = 2 * time.Second        // time for a plugin to receive the last outcomes, and again to stop
	lastWords = 200 * time.Millisecond // time between the end of a connection and the end of the process that caused it
	maxBudget = time.Minute
)

// passed lists the environment variables that every plugin gets, in addition to those in the Spec.
var passed = []string{"PATH", "LANG", "LC_ALL", "TZ", "TMPDIR"}

// session is one run of a process, with its streams.
type session struct {
	process   *process
	socketDir string // used by this process alone
	client    *goplugin.Client
	conn      *grpc.ClientConn // from the client
	api       policyv1.PolicyServiceClient
	wants     wants
	decisions *decisions   // nil if the plugin makes no decisions
	observed  *observation // nil if the plugin wants no outcomes

	ctx     context.Context // for all calls
	cancel  context.CancelFunc
	workers sync.WaitGroup
	once    sync.Once
	ended   chan struct{}
	cause   error // why the session ended; set before ended is closed
}

// launch starts a process on this thread and waits until it is healthy. On an error, it cleans up.
func (p *Plugin) launch(ctx context.Context) (*session, error) {
	p.counts.starts.Add(1)
	var mistakes []error
	for _, m := range p.spec.Check() {
		mistakes = append(mistakes, m)
	}
	if err := errors.Join(mistakes...); err != nil {
		return nil, settingsError{err}
	}
	inherited, err := p.hooks.Starting()
	if err != nil {
		return nil, err
	}
	for _, file := range inherited {
		defer file.Close()
	}
	s, err := p.newSession()
	if err != nil {
		return nil, err
	}
	s.process.cmd.ExtraFiles = inherited
	ctx, cancel := context.WithTimeoutCause(ctx, p.spec.StartTimeout, fmt.Errorf("not healthy within %v: killed", p.spec.StartTimeout))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { s.process.Kill(ctx) })
	defer stop()
	if err := s.start(ctx, &p.spec); err != nil {
		s.waitForLastWords()
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		} else if complaint := s.process.complaint(); complaint != nil && !errors.Is(err, ErrSettings) {
			err = complaint
		}
		s.stop()
		return nil, err
	}
	return s, nil
}

func (p *Plugin) newSession() (*session, error) {
	tls, public, err := certificate()
	if err != nil {
		return nil, err
	}
	sockets, err := p.sockets.renew()
	if err != nil {
		return nil, fmt.Errorf("the directory for its socket: %w", err)
	}
	if sockets != p.sockets {
		p.log.Warn().Str("before", p.sockets.dir).Str("now", sockets.dir).Msg("the directory for the plugin's socket was removed, and there is a new one")
		p.sockets = sockets
	}
	s := &session{ended: make(chan struct{})}
	s.socketDir, err = os.MkdirTemp(sockets.dir, "")
	if err != nil {
		return nil, fmt.Errorf("the directory for its socket: %w", err)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	out := newOutput(p.log)
	env := append(environment(p.spec.Env), "PLUGIN_CLIENT_CERT="+string(public))
	s.process = newProcess(&p.spec, env, out)
	s.client = goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig: goplugin.HandshakeConfig{
			ProtocolVersion: wire.ProtocolVersion, MagicCookieKey: wire.CookieKey, MagicCookieValue: wire.CookieValue,
		},
		Plugins:          goplugin.PluginSet{},
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		StartTimeout:     p.spec.StartTimeout + time.Minute, // our own time-out must come first, because its error says what to do
		TLSConfig:        tls,
		SkipHostEnv:      true,
		UnixSocketConfig: &goplugin.UnixSocketConfig{TempDir: p.sockets.dir},
		SyncStdout:       out, SyncStderr: out,
		Logger: chatter(p.log),
		GRPCDialOptions: []grpc.DialOption{
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.DefaultMessage)),
			grpc.WithInitialWindowSize(wire.StreamWindow), grpc.WithInitialConnWindowSize(wire.ConnWindow),
		},
		RunnerFunc: func(_ hclog.Logger, cmd *exec.Cmd, unusedDir string) (runner.Runner, error) {
			s.process.cmd.Env = append(s.process.cmd.Env, cmd.Env...)
			// The last value counts. The directory that go-plugin has made has too long a name for the usual TMPDIR of macOS.
			s.process.cmd.Env = append(s.process.cmd.Env, goplugin.EnvUnixSocketDir+"="+s.socketDir)
			return s.process, os.Remove(unusedDir)
		},
	})
	return s, nil
}

func environment(more []string) (env []string) {
	for _, name := range append(passed[:len(passed):len(passed)], more...) {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// start starts the process and configures the plugin.
func (s *session) start(ctx context.Context, spec *Spec) error {
	rpc, err := s.client.Client()
	if err != nil {
		return err
	}
	g, ok := rpc.(*goplugin.GRPCClient)
	if !ok {
		return errors.New("it does not speak gRPC")
	}
	s.conn, s.api = g.Conn, policyv1.NewPolicyServiceClient(g.Conn)
	if err := s.health(ctx); err != nil {
		return fmt.Errorf("its health: %w", err)
	}
	m, err := s.api.Configure(ctx, &policyv1.ConfigureRequest{Name: spec.Name, Config: spec.Config, HostVersion: spec.HostVersion})
	switch why := printable(status.Convert(err).Message()); status.Code(err) {
	case codes.OK:
	case codes.InvalidArgument, codes.Unimplemented:
		return settingsError{fmt.Errorf("it refuses its configuration: %.1024s", why)}
	default:
		return fmt.Errorf("it cannot start now: %.1024s", why)
	}
	if s.wants, err = readWants(m); err != nil {
		return settingsError{err}
	}
	return nil
}

func readWants(m *policyv1.ConfigureResponse) (w wants, err error) {
	w = wants{name: m.GetName(), decides: m.GetDecides(), observes: m.GetObserves(), frame: m.GetNeedsFrame(),
		records: m.GetNeedsRecords(), maps: m.GetMapsEndpoints(), message: int(m.GetMaxMessageBytes())}
	if b := m.GetBudget(); b != nil {
		w.budget = b.AsDuration()
	}
	switch {
	case !w.decides && !w.observes && !w.maps:
		return w, errors.New("it declares that it does nothing: neither decisions, nor outcomes, nor endpoints")
	case w.budget < 0 || w.budget > maxBudget:
		return w, fmt.Errorf("its budget for a decision is %v", w.budget)
	case w.message < 0:
		return w, fmt.Errorf("its messages have at most %d bytes", w.message)
	case w.message == 0:
		w.message = wire.DefaultMessage
	}
	w.message = min(w.message, wire.LargestMessage)
	return w, nil
}

// health calls go-plugin's health service.
func (s *session) health(ctx context.Context) error {
	m, err := grpc_health_v1.NewHealthClient(s.conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: wire.HealthService})
	if err == nil && m.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
		err = fmt.Errorf("%v", m.GetStatus())
	}
	return err
}

// serve opens the streams. The session ends when one of them or the process ends.
func (s *session) serve(p *Plugin) {
	s.workers.Go(func() {
		<-s.process.done
		s.fail(s.process.complaint())
	})
	s.workers.Go(func() { s.watchHealth(p.spec.healthEvery) })
	if s.wants.decides {
		stream, err := s.api.Decide(s.ctx)
		if err != nil {
			s.fail(err)
			return
		}
		s.decisions = newDecisions(s, stream, &p.counts)
		s.workers.Go(s.decisions.send)
		s.workers.Go(func() { s.watchDecisions(p.spec.healthEvery) })
		s.workers.Go(func() { s.fail(s.decisions.receive(p.warnUnknown)) })
	}
	if s.wants.observes {
		stream, err := s.api.Observe(s.ctx)
		if err != nil {
			s.fail(err)
			return
		}
		s.observed = &observation{
			outcomes: p.outcomes, stream: stream, ended: s.ended, closing: p.closing, wants: s.wants,
			topicName: p.spec.TopicName, batch: &policyv1.ObserveRequest{},
		}
		s.workers.Go(func() { s.watchOutcomes(p) })
		sent := make(chan struct{})
		s.workers.Go(func() { defer close(sent); s.observed.send() })
		s.workers.Go(func() {
			s.fail(s.observed.receive())
			<-sent
			s.observed.settle()
		})
	}
}

// watchHealth ends the session if the process no longer responds.
func (s *session) watchHealth(every time.Duration) {
	t := time.NewTicker(every)
	defer t.Stop()
	for missed := 0; ; {
		select {
		case <-t.C:
		case <-s.ended:
			return
		}
		ctx, cancel := context.WithTimeout(s.ctx, every)
		err := s.health(ctx)
		cancel()
		missed++
		if err == nil {
			missed = 0
		}
		if missed == 2 {
			s.fail(fmt.Errorf("it does not answer health checks: %w", err))
		}
	}
}

// fail ends the session. The first cause counts.
func (s *session) fail(cause error) {
	s.once.Do(func() {
		s.cause = cause
		close(s.ended)
	})
}

// waitForLastWords waits a moment for the end of the process, because its exit status explains more than the closed
// connection.
func (s *session) waitForLastWords() {
	if !s.process.running() {
		return
	}
	select {
	case <-s.process.done:
	case <-time.After(lastWords):
	}
}

// finish lets the plugin receive the queued outcomes and stop by itself. The plugin is being closed.
func (s *session) finish(hooks pluginhook.Hooks) {
	deadline := time.NewTimer(grace)
	defer deadline.Stop()
	if s.observed != nil {
		select {
		case <-s.ended: // everything was received, or the process is gone
		case <-deadline.C:
		}
	}
	hooks.Stopping(s.ended)
	s.process.hangUp()
	select {
	case <-s.process.done:
	case <-time.After(grace):
	}
}

// stop ends the rest of the session, and returns when nothing is left.
func (s *session) stop() {
	s.fail(errors.New("stopped"))
	s.cancel()
	s.process.Kill(context.Background())
	if s.process.running() {
		<-s.process.done
	}
	s.client.Kill()               // releases what go-plugin holds; the process is already gone
	_ = os.RemoveAll(s.socketDir) // if that fails, it goes with the plugin's directory
	s.workers.Wait()
}
