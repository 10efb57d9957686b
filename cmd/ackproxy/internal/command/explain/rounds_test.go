package explain

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestJobBeginsWithItsOutcome(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	c.FailRounds(100, 7, nil) // its copies have the offsets 0 to 6
	c.FailRounds(101, 2, &letter.Retry{NoRetry: "it has had all its rounds"})
	c.FailRounds(102, 1, &letter.Retry{Due: time.Now().Add(time.Hour)})
	c.FailRounds(103, 1, nil)
	c.Fail(104, letter.Retry{Due: time.Now().Add(time.Hour)})
	c.Fail(105, letter.Retry{})

	l := new(logtest.Log)
	member := l.Member("pod-a")
	first := member.Deliver(1, 100, 105, 1)
	first.Ack(2, "reject", logtest.Accepted, first.Letters())
	member.Topic = clitest.RetryTopic
	member.SourceTopic = "orders"
	failed := member.Deliver(3, 0, 5, 1)
	failed.Ack(4, "reject", logtest.Accepted, failed.Letters())
	member.Deliver(5, 6, 6, 1).Ack(6, "accept")

	log := l.String()
	for _, topic := range []string{"orders", clitest.RetryTopic} {
		log = strings.ReplaceAll(log, logtest.TopicID(topic), c.TopicID(topic).String())
	}
	command := "explain -c " + c.Config() + " "
	file := clitest.ConfigFile(t, log)

	defer func(usual int) { maxReplaysInMemory = usual }(maxReplaysInMemory)
	for _, maxReplaysInMemory = range []int{maxReplaysInMemory, 2} {
		for record, want := range map[string]string{
			"orders/0/100": `The job orders/0/100 in group "billing": in round 7, accepted` + "\n  2 earlier rounds failed",
			"orders/0/101": `The job orders/0/101 in group "billing": an open dead letter after 2 rounds: it has had all`,
			"orders/0/102": `The job orders/0/102 in group "billing": scheduled: round 2 is due at 2`,
			"orders/0/103": `The job orders/0/103 in group "billing": sent again for round 1, of which the log has no`,
			"orders/0/104": `The job orders/0/104 in group "billing": scheduled: round 1 is due at 2`,
			"orders/0/105": `orders/0/105 in group "billing": dead-lettered`,

			"retry.billing.orders/0/4": `The job retry.billing.orders/0/4 in group "billing": in further round 2, accepted`,
		} {
			r := clitest.InProcess(t, append(strings.Fields(command+record), file)...)
			if r.Status != 0 || !strings.HasPrefix(r.Out, want) || strings.Contains(r.Out, "may not read") {
				t.Errorf("%s: got %+v, want exit code 0 and the beginning %q", record, r, want)
			}
			if record == "orders/0/100" {
				t.Log(r.Out)
			}
		}
	}

	r := clitest.InProcess(t, append(strings.Fields(command+"orders/0/100 -o json"), file)...)
	if strings.Count(r.Out, `"sent_at"`) != 7 || !strings.Contains(r.Out, `"offset":6,"state":"accepted","sent_at"`) {
		t.Errorf("got %+v, want seven rounds, of which the last is accepted", r)
	}
}
