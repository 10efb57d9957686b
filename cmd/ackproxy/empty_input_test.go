package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Under ssh -n, cron or CI, standard input is an empty pipe.
func TestStandardInputWithoutEvents(t *testing.T) {
	log := new(logtest.Log)
	log.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "accept")

	const want = "standard input had no audit event (to ask a running proxy instead, add --admin "
	for _, command := range []string{"status", "tail", "report", "explain orders/0/0"} {
		for _, input := range []string{"", "Welcome to the jump host\n"} {
			r := clitest.RunWithStdin(input, strings.Fields(command)...)
			if r.Status != 1 || !strings.Contains(r.Err, want) || strings.Contains(r.Err, "no proxy was found") {
				t.Errorf("%s < %q: got %+v, want status 1 and %q", command, input, r, want)
			}
		}

		if r := clitest.RunWithStdin(log.String(), strings.Fields(command)...); r.Status != 0 || strings.Contains(r.Err, want) {
			t.Errorf("%s with events: got %+v, want success", command, r)
		}
	}
}
