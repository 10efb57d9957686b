//go:build unix && !nochaos

package chaos

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// TestArmSaysWhatItHits arms errors and files. The same text has to come from status.
func TestArmSaysWhatItHits(t *testing.T) {
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--allow-chaos", "--chaos-protect", "group:payments-*",
		"--audit", "none")
	file := func(rules string) string { return clitest.ConfigFile(t, "rules: ["+rules+"]") }
	const theirs, open = "{name: theirs, match: {group: billing}, do: {error: 121}}", "{name: open, do: {error: invalid_request}}"
	for _, c := range []struct {
		args       string
		status     int
		hits, says string
	}{
		{"--error NOT_LEADER_OR_FOLLOWER --group canary", 0,
			"NOT_LEADER_OR_FOLLOWER for ShareAcknowledge and ShareFetch, group canary\n", ""},
		{"--error 6 --topic orders", 0,
			"NOT_LEADER_OR_FOLLOWER for ShareAcknowledge and ShareFetch, every group, topic orders\n", ""},
		{"--error share_session_not_found --group canary", 0,
			"SHARE_SESSION_NOT_FOUND for ShareAcknowledge and ShareFetch with acknowledgements", ""},
		{"--error SHARE_SESSION_LIMIT_REACHED --group canary", 0, "for ShareFetch, group",
			"never return SHARE_SESSION_LIMIT_REACHED for an acknowledgement"},
		{"--error NOT_COORDINATOR --group canary", 0, "for ShareGroupHeartbeat",
			"so it is injected into ShareGroupHeartbeat"},
		{"--error 121 --phase response --group canary", 0,
			"after the broker has applied the request for ShareAcknowledge", ""},
		{"--error 6 --phase response --topic orders", 2, "", "brokers send it in the phase request"},
		{"lock-expiry --phase response --group canary", 2, "", "only with --error"},
		{"--error NOT_ENOUGH_REPLICAS --topic invoices", 0, "NOT_ENOUGH_REPLICAS for Produce, topic invoices\n",
			"so it is injected into Produce"},
		{"--error CORRUPT_MESSAGE --topic invoices", 0, "CORRUPT_MESSAGE for Produce",
			"so it is injected into Produce"},
		{"--error CORRUPT_MESSAGE --group canary", 0, "CORRUPT_MESSAGE for ShareFetch, group canary\n",
			"so it is injected into ShareFetch"},
		{"--error CORRUPT_MESSAGE --group canary --topic orders", 0, "for ShareFetch, group canary, topic orders\n",
			"so it is injected into ShareFetch"},
		{"--error 6 --group payments-eu", 0, "group payments-eu",
			"warning: the rule error can inject no fault, because the group payments-eu is protected"},
		{"--error NOT_COORDINATOR --group canary --topic orders", 2, "", "a heartbeat, which has no topic"},
		{"rolling-upgrade --group canary --topic orders", 0, "group canary, topic orders",
			"can inject no fault, because a heartbeat has no topic"},
		{"--error 6 --group orders-.*", 0, "group orders-.*", "looks like a regular expression"},
		{"lock-expiry --topic orders-.*", 0, "topic orders-.*", "looks like a regular expression"},
		{"--error 6", 2, "", "add --group or --topic"},
		{"--error NOT_LEADER --group canary", 2, "", `Kafka has no error "NOT_LEADER"`},
		{"--error 0 --group canary", 2, "", "cannot fake success"},
		{"--error OFFSET_OUT_OF_RANGE --group canary", 2, "", "brokers do not send it"},
		{"lock-expiry --error 6 --group canary", 2, "", "but not both"},
		{file(theirs) + " --group billing", 0,
			"INVALID_RECORD_STATE for ShareAcknowledge and ShareFetch, group billing\n", ""},
		{file(theirs) + " --group canary", 2, "",
			"--group applies to no rule, because each names its own: the rule theirs hits the group billing"},
		{file(theirs+","+open) + " --group canary", 0,
			"INVALID_REQUEST for ShareAcknowledge and ShareFetch, group canary\n",
			"warning: --group does not apply: the rule theirs hits the group billing"},
	} {
		r := clitest.InProcess(t,
			append([]string{"chaos", "arm", "--for=1h", "--admin", p.Admin}, strings.Fields(c.args)...)...)
		if r.Status != c.status || !strings.Contains(r.Out, c.hits) || !strings.Contains(r.Err, c.says) ||
			c.says == "" && r.Err != "" {
			t.Errorf("chaos arm: got %+v, want %+v", r, c)
		}

		r = clitest.InProcess(t, "chaos", "status", "--admin", p.Admin)
		if strings.HasPrefix(r.Out, "error") || strings.Contains(r.Out, "error:") {
			t.Errorf("want a status that does not read like a failure, got\n%s", r.Out)
		}
		if !strings.Contains(r.Out, c.hits) || strings.Contains(r.Out, "Nothing is armed") != (c.status != 0) {
			t.Errorf("chaos status: got %q, want it to match %+v", r.Out, c)
		}
		clitest.InProcess(t, "chaos", "off", "--admin", p.Admin)
	}
}
