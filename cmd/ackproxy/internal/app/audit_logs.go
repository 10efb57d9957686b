package app

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/stock"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/proxy"
)

// auditLog is an auditor that is created once the server has bound its listeners, which can fail. No event arrives
// before that.
type auditLog struct {
	name    string // name in metrics
	sinks   []audit.Sink
	auditor *audit.Auditor
}

// runningLog is an audit log that runs, in this process or in a stock plugin.
type runningLog struct {
	stock.Log
	name  string
	sinks []audit.Sink
}

// addAuditLog adds an audit log, which openAuditLogs opens.
func (a *App) addAuditLog(name string, sinks []audit.Sink) *auditLog {
	l := &auditLog{name: name, sinks: sinks}
	a.localLogs = append(a.localLogs, l)
	return l
}

// openAuditLogs gives the logs their host at once, because they begin with the events that a crash has left.
func (a *App) openAuditLogs(host policy.Host, chain *policy.Chain) (err error) {
	for _, l := range a.localLogs {
		logConfig := a.auditConfig(l, chain)
		logConfig.TopicName = host.TopicName
		logConfig.ExpectsTopicName = host.ExpectsTopicName
		if l.auditor, err = audit.New(logConfig); err != nil {
			return err
		}
		a.allLogs = append(a.allLogs, runningLog{Log: stock.LocalLog{Auditor: l.auditor}, name: l.name, sinks: l.sinks})
	}
	return nil
}

var (
	_ wiring.DeadLetterLog  = (*auditLog)(nil)
	_ policy.IntentObserver = (*auditLog)(nil)
	_ policy.LeaseObserver  = (*auditLog)(nil)
	_ wiring.Journal        = (*auditLog)(nil)
	_ requestcount.Observer = (*auditLog)(nil)
)

// Observe implements policy.Observer.
func (l *auditLog) Observe(o *policy.Outcome) { l.auditor.Observe(o) }

// Intend implements policy.IntentObserver.
func (l *auditLog) Intend(o *policy.Outcome) error { return l.auditor.Intend(o) }

// Deciding implements wiring.Journal.
func (l *auditLog) Deciding(o *policy.Outcome) { l.auditor.Deciding(o) }

// Delivered implements policy.LeaseObserver.
func (l *auditLog) Delivered(d *policy.Delivery) { l.auditor.Delivered(d) }

// Lapsed implements policy.LeaseObserver.
func (l *auditLog) Lapsed(e *policy.Lapse) { l.auditor.Lapsed(e) }

// DeadLettered implements wiring.DeadLetterLog.
func (l *auditLog) DeadLettered(r policy.DeadLetterReport) { l.auditor.DeadLettered(r) }

// Counted implements requestcount.Observer.
func (l *auditLog) Counted(count any) { l.auditor.Counted(count) }

func (a *App) auditConfig(l *auditLog, chain *policy.Chain) audit.Config {
	var sinks []audit.Sink
	for _, s := range withTerminalFormatting(l.sinks) {
		if s.Type == audit.Kafka && s.FlushTimeout == 0 {
			s.FlushTimeout = a.config.Drain.GracePeriod // closeAuditLogs ends the wait in time
		}
		sinks = append(sinks, s.Resolve(a.config.Upstream.Client()))
	}

	journal := a.config.Audit.Journal
	journal.MaxBytes /= int64(a.config.AuditLogCount()) // the setting is the limit for all logs together
	return audit.Config{
		StateDir:         a.config.State.Dir,
		Ephemeral:        a.config.State.Ephemeral,
		Journal:          journal,
		Digest:           a.config.Audit.Digest,
		Name:             l.name,
		QueueBytes:       a.config.Memory.AuditQueue / int64(a.config.AuditLogCount()),
		RecentBytes:      int(a.config.Memory.RecentLines) / a.config.AuditLogCount(),
		OmitAcquisitions: !a.config.Audit.Acquisitions,
		OmitAddresses:    !a.config.Audit.ClientAddresses,
		Requests:         true,
		DeliveryLimits:   a.limits,
		Instance:         a.instanceName(),
		Policies:         chain,
		Configured:       a.describePolicies(),
		Version:          buildinfo.ReadVersion().Version,
		Sinks:            sinks,
		Registerer:       a.Metrics,
		OnError:          a.handleSinkError,
		Wiring: wiring.Audit{
			Envelope:     a.config.Audit.UsesEnvelope() && !term.IsTerminal(os.Stdout),
			SpoolBytes:   a.spoolCapacity(),
			SourceTopics: a.config.SourceTopics(),
		},
		RequiresLogin: (&saslProbe{upstream: a.config.Upstream.AnonymousClient()}).isSASLRequired,
	}
}

// spoolCapacity returns how many bytes the spools of all dlq policies may hold.
func (a *App) spoolCapacity() (bytes int64) {
	for _, p := range a.config.Policies {
		if settings := p.Settings().DLQ; slices.Contains(settings.OnFailure, dlq.Spool) {
			bytes += settings.SpoolBytes
		}
	}
	return bytes
}

// instanceName returns the name of this proxy, for the audit log and for rules.
func (a *App) instanceName() string {
	host, _ := os.Hostname()
	return cmp.Or(a.options.Instance, a.config.Audit.Instance, host)
}

// handleSinkError logs that a sink cannot be written. If the reader of standard output is gone, it starts a drain.
func (a *App) handleSinkError(err error) {
	if errors.Is(err, audit.ErrHandled) {
		a.log.Warn().Err(err).Msg("the audit log continues")
		return
	}

	a.log.Error().Err(err).Msg("the audit log cannot be written")
	if failed, ok := errors.AsType[*audit.SinkError](err); ok && failed.Sink == audit.Stdout &&
		errors.Is(err, syscall.EPIPE) {
		select {
		case a.StdoutClosed <- struct{}{}:
		default:
		}
	}
}

// auditOutage marks an outage of the brokers in the audit logs. Otherwise it would look like a quiet time there.
func (a *App) auditOutage(o proxy.Outage) {
	kind := event.KindUnreachable
	reason := event.ReasonOneBroker
	if o.Ended {
		kind = event.KindReachable
	}
	if o.AllBrokers {
		reason = event.ReasonAllBrokers
	}

	fields := []audit.Field{
		{Name: "reason", Value: reason},
		{Name: "detail", Value: o.Upstream},
		{Name: "from", Value: o.Since.UTC().Truncate(time.Microsecond)},
	}

	for _, l := range a.allLogs {
		l.Control(kind, fields...)
	}
}
