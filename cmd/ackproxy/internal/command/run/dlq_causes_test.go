package run

import (
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func (r *defaultsRig) wantCause(cause, words string) {
	r.t.Helper()
	got := r.awaitLetter()
	if got["ackproxy.dlq.cause"] != cause || !strings.Contains(got["__dlq.errors.message"], words) ||
		got["ackproxy.client-id"] == "" {
		r.t.Errorf("got the dead letter %v, want the cause %s, %q in its message, and a client id", got, cause, words)
	}
}

func TestLetterOfACrashNamesItsCauseAndClient(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "", "")
		deliver(t, r.Address, 2, 1)()
		r.wantCause("connection_closed", "as after a crash")

		shown, _ := clitest.Command(t, "dlq", "show", "--bootstrap", r.broker.ListenAddrs()[0]).CombinedOutput()
		for _, want := range []string{"worker", "client id ", "attempts"} {
			if !strings.Contains(string(shown), want) {
				t.Errorf("got %s, want %q", shown, want)
			}
		}
	})
}

// franz-go closes its connection when a fetch is some seconds late, and the broker then archives a last delivery.
func TestJobGetsARoundIfItsConsumerGaveUpOnTheBroker(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "retry: {to: source, scheduler: false}", "")
		crash := deliver(t, r.Address, 2, 1)
		defer crash()

		r.broker.ControlKey(int16(kmsg.ShareFetch), func(kmsg.Request) (kmsg.Response, error, bool) {
			r.broker.KeepControl()
			return nil, nil, true // no response
		})
		got := r.awaitLetterIn("ackproxy-scheduled.dlq.orders")
		if got["ackproxy.dlq.cause"] != "broker_stalled" || got["ackproxy.dlq.due"] == "" {
			t.Errorf("got the dead letter %v, want the cause broker_stalled, and a due time", got)
		}
	})
}

func TestJobGetsNoRoundIfItsConsumerCrashed(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "retry: {to: source, scheduler: false}", "")
		deliver(t, r.Address, 2, 1)()
		r.wantCause("connection_closed", "as after a crash")
	})
}

func TestLetterAfterAKillNamesItsCauseAndClient(t *testing.T) {
	r := newDefaultsRig(t)
	r.start(func(name string) string { return "builtin: " + name }, "", "")
	crash := r.holdLastDelivery()
	r.stop(syscall.SIGKILL)
	crash()
	r.restart()
	r.wantCause("end_not_logged", "killed")
}
