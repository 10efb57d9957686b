package dlq

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// TestWrongPassword: a wrong password is reported at the start, and the first Reject goes to the spool at once. After
// the password is corrected, dead letters are written.
func TestWrongPassword(t *testing.T) {
	t.Parallel()
	r := newRig(t, kfake.EnableSASL(), kfake.User("PLAIN", "letters", "right"))
	password := filepath.Join(t.TempDir(), "password")
	write := func(text string) {
		if err := os.WriteFile(password, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write("wrong")
	cluster := r.address()
	cluster["sasl"] = map[string]any{"mechanism": "PLAIN", "username": "letters", "password_file": password}

	// a request that waited for the login would wait for ever
	r.start(map[string]any{"cluster": cluster, "budget": "1h"})
	testkit.Eventually(t, "a notice", func() bool { return r.notices.has("cluster: dead letters cannot be written") })
	r.keep(1)

	if v := r.decide(r.request(1, reject(0, 0))); !hasSpooled(v, 1) ||
		!strings.Contains(v.Reason, "the broker closed the connection") {
		t.Errorf("verdict: got %+v, want 1 spooled because the broker closed the connection", v)
	}

	write("right")
	testkit.Eventually(t, "the spool is empty", func() bool { return len(r.spool()) == 0 })
}

// TestUnreachableBroker: the text distinguishes a wrong password from an unreachable broker.
func TestUnreachableBroker(t *testing.T) {
	t.Parallel()
	const closed = "the broker closed the connection (it may want tls or sasl, or none)"
	for _, c := range []struct {
		err  error
		want string
	}{
		{fmt.Errorf("dial: %w", kerr.SaslAuthenticationFailed),
			"the brokers refuse the credentials: SASL_AUTHENTICATION_FAILED (see sasl)"},
		{kerr.UnsupportedSaslMechanism, "the brokers refuse the credentials: UNSUPPORTED_SASL_MECHANISM (see sasl)"},
		{fmt.Errorf("read: %w", io.EOF), closed},
		{fmt.Errorf("read: %w", syscall.ECONNRESET), closed},
		{syscall.ECONNREFUSED, "no broker can be reached: connection refused"},
		{context.DeadlineExceeded, "no broker can be reached: no answer in time"},
	} {
		if got := notices.DescribeConnectError(c.err); got != c.want {
			t.Errorf("description of the error: got %q, want %q", got, c.want)
		}
	}
}
