package app

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

func init() { zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00" }

// NewLogger returns a logger for w. Without a configured format, it writes text to a terminal and JSON to everything
// else.
func NewLogger(w io.Writer, c config.Log) zerolog.Logger {
	terminal := term.IsTerminal(w)
	if c.Format == config.FormatText || (c.Format == config.FormatAuto && terminal) {
		w = zerolog.ConsoleWriter{
			Out:           w,
			NoColor:       !terminal || os.Getenv("NO_COLOR") != "",
			TimeFormat:    time.TimeOnly,
			FormatPrepare: quoteMessage,
		}
	}

	level, err := zerolog.ParseLevel(string(c.Level))
	if err != nil {
		level = zerolog.InfoLevel // cannot happen, because package config checks the level
	}
	return zerolog.New(w).Level(level).With().Timestamp().Logger()
}

// quoteMessage quotes messages with line breaks or control characters: they can repeat text from a plugin or a client.
// The logger quotes fields itself.
func quoteMessage(event map[string]any) error {
	if text, is := event[zerolog.MessageFieldName].(string); is {
		event[zerolog.MessageFieldName] = term.Visible(text)
	}
	return nil
}

// LogStartup logs the listeners, and what the proxy does with the traffic.
func (a *App) LogStartup() {
	for _, l := range a.server.Listeners() {
		a.log.Info().Str("listener", l.Name).Str("address", l.Addr).Str("upstream", l.Upstream).
			Msg(fmt.Sprintf("listening on %s for %s", l.Addr, describeListenerTarget(l.Name)))
	}

	if sni := a.config.Listen.ProxySNI(); sni != nil {
		a.log.Info().Msg(fmt.Sprintf(
			"all brokers share this port: clients bootstrap from %s, and brokers are advertised as broker-ID.%s",
			sni.BootstrapHost(), sni.Domain))
	}
	if a.admin != nil {
		a.log.Info().Str("listener", "admin").Str("address", a.admin.listener.Addr().String()).
			Str("events_for", a.config.Admin.ReadableFrom).
			Msg("listening for the web UI, /livez, /readyz, /metrics and /events")
	}

	if t := a.config.Upstream.TLS; t.Enabled {
		a.log.Info().Msg("connections to brokers use TLS; brokers see " + describeUpstreamCertificate(&t))
	}

	for _, p := range a.config.PoliciesInOrder() {
		a.log.Info().Str("policy", p.Name).Str("program", cmp.Or(p.Plugin.Path, p.Implementation())).
			Msg("policy in use")
	}

	a.logAuditRetention()
	c := describeAPICoverage(a.config)
	a.log.Info().Str("audited", c.audited).Str("armed", c.armed).Str("hidden", c.hidden).Str("passed", c.passed).
		Str("version", buildinfo.ReadVersion().Version).
		Msg("Kafka APIs that this proxy audits, hides from clients or forwards unchanged")
}

// logRemainingSpools names the spools that a stop leaves behind. A replica that is scaled down does not come back.
func (a *App) logRemainingSpools() {
	consequence := "keep the directory, and start ackproxy with it again"
	if a.config.State.Ephemeral {
		consequence = "they are lost with the pod, unless only this container restarts"
	}
	ofFailedRecords := dlq.SpoolsOfFailedRecords(a.config.State.Dir)
	for _, name := range dlq.Spools(a.config.State.Dir) {
		level := zerolog.WarnLevel
		if slices.Contains(ofFailedRecords, name) {
			level = zerolog.ErrorLevel
		}
		a.log.WithLevel(level).Str("policy", name).Str("spool", dlq.SpoolDir(a.config.State.Dir, name)).
			Msg("dead letters remain in the spool: " + consequence)
	}
}

// describeUpstreamCertificate describes which certificate brokers see.
func describeUpstreamCertificate(t *config.UpstreamTLS) string {
	switch {
	case t.Principals != "":
		return "the certificate of each client's principal, from " + t.Principals
	case t.Cert != "":
		return "the certificate of ackproxy for every client that does not authenticate with SASL"
	}
	return "no client certificate"
}

func describeListenerTarget(listener string) string {
	if id, ok := strings.CutPrefix(listener, "broker-"); ok {
		return "broker " + id
	}
	return "any bootstrap broker"
}

// apiCoverage describes which messages are audited, armed, hidden and passed.
type apiCoverage struct{ audited, armed, hidden, passed string }

func describeAPICoverage(c config.Config) apiCoverage {
	txn := c.Protocol.TxnShareAcknowledge
	name := fmt.Sprintf("TxnShareAcknowledge as key %d", txn.APIKey)
	s := apiCoverage{
		audited: "ShareFetch, ShareAcknowledge, AddRaftVoter, and TxnShareAcknowledge if enabled; to " +
			sinkNames(c.Audit.Sinks),
		passed: "everything else unchanged, except broker addresses in responses",
	}

	switch txn.Arm {
	case "always":
		s.armed = name + ", always (for tests only)"
	case "never":
		s.armed = "nothing: TxnShareAcknowledge is disabled"
	default:
		s.armed = name + ", if a broker lists the key and has share.version 3 or later"
	}

	s.hidden = describeHiddenAPIKeys(c)
	if c.Protocol.UnknownAPIs == config.UnknownPass {
		s.passed += "; also APIs that this version does not know"
	}
	return s
}

// describeHiddenAPIKeys names the API keys that are removed from ApiVersions responses, because they could carry
// acknowledgements that the proxy cannot read.
func describeHiddenAPIKeys(c config.Config) string {
	txn := c.Protocol.TxnShareAcknowledge
	var keys []string
	if txn.APIKey != 95 {
		keys = append(keys, "key 95")
	}
	if int16(txn.APIKey) != codec.KeyAddRaftVoter && txn.Arm != "always" {
		keys = append(keys, fmt.Sprintf("key %d unless enabled", txn.APIKey))
	}
	if c.Protocol.UnknownAPIs == config.UnknownHide {
		keys = append(keys, "other APIs that this version does not know")
	}

	return strings.Join(append(keys, "versions of audited APIs that are too new"), ", ")
}

func sinkNames(sinks []audit.Sink) string {
	var names []string
	for _, s := range sinks {
		names = append(names, s.String())
	}
	if len(names) == 0 {
		return "metrics only"
	}
	return strings.Join(names, ", ")
}

// withTerminalFormatting makes audit lines readable if standard output is a terminal: they look like the output of
// tail.
func withTerminalFormatting(sinks []audit.Sink) []audit.Sink {
	sinks = slices.Clone(sinks)
	for i := range sinks {
		if sinks[i].Type == audit.Stdout && term.IsTerminal(os.Stdout) {
			sinks[i].W = render.NewEventWriter(os.Stdout, true)
		}
	}
	return sinks
}
