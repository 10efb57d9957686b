package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

var (
	raisedFailureCounter = regexp.MustCompile(`(?m)^ackproxy_(\w*(failures|damaged|lost|dropped|refused|anomalies)|` +
		`decode_errors|audit_send_errors|dlq_not_held|unseen_acks|endpoints_removed|non_kafka_connections)_total(\{.*\})? [1-9].*`)
	warningLevel = regexp.MustCompile(`"level":"(warn|error)"| (WRN|ERR) `)
	// A busy test machine can really be slow.
	warningOfDelay = regexp.MustCompile(`slow|silent|in time|deadline|timed out`)
)

// wantHealthyProxy fails if a proxy has logged a warning or counted a failure. False alarms teach operators to ignore both.
func wantHealthyProxy(t *testing.T, p *gateway.Gateway) {
	t.Helper()
	metrics, err := p.Metrics(t.Context())
	noError(t, err)
	if raised := raisedFailureCounter.FindAllString(metrics, -1); raised != nil {
		t.Errorf("got %q, want no failure in a healthy run", raised)
	}
	for line := range strings.Lines(p.Logs(1000)) {
		if warningLevel.MatchString(line) && !warningOfDelay.MatchString(line) {
			t.Errorf("got %s, want no warning in a healthy run", line)
		}
	}
}
