package tail

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The log has 31 Rejects, one a minute, among 12,000 lines of two proxies.
func TestLastThatMatch(t *testing.T) {
	broker := clitest.Cluster(t)
	producer := audittopic.Producer{
		Topics:  audittopic.Topics{Name: "audit", Partitions: 2},
		Options: []kgo.Opt{kgo.SeedBrokers(broker)},
		Stream:  "a/0a1b2c3d",
		OnError: func(err error) { t.Log(err) },
	}
	defer producer.Close()

	proxies := []*logtest.Proxy{
		{Name: "a", Group: "billing", Topic: "orders"},
		{Name: "b", Group: "billing", Topic: "orders", Partition: 1},
	}

	start := time.Now().Add(-time.Hour).Truncate(time.Second)
	minute := func(n int) string { return start.Add(time.Duration(n) * time.Minute).Format(time.RFC3339) }
	var log []byte
	var rejects []string
	for i := range int64(31) {
		p := proxies[i%2]
		p.Now = start.Add(time.Duration(i)*time.Minute + time.Second)
		lines := p.Settle(nil, 200*i, 200*i, 1, "reject")
		rejects = append(rejects, string(lines[bytes.IndexByte(lines, '\n')+1:]))

		for offset := 200*i + 1; offset < 200*(i+1); offset++ {
			lines = p.Settle(lines, offset, offset, 1, "accept")
		}

		log = append(log, lines...)
		if i == 29 { // a proxy may send lines twice
			lines = append(lines, lines...)
		}
		if err := producer.Send(t.Context(), lines); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Millisecond) // partitions are merged by the millisecond
	}

	if err := producer.Heartbeat(t.Context(), true); err != nil {
		t.Fatal(err)
	}

	for _, input := range []string{"--from=kafka://" + broker + "/audit", clitest.ConfigFile(t, string(log))} {
		for args, want := range map[string][]string{
			"-n 1000":                      rejects,
			"-n 3":                         rejects[28:],
			"-n 0":                         nil,
			"-n 2 --proxy b":               {rejects[27], rejects[29]},
			"--since " + minute(5):         rejects[5:],
			"-n 2 --until " + minute(10):   rejects[8:10],
			"-n 9 --since " + minute(28):   rejects[28:],
			"--since 2h --proxy elsewhere": nil,
		} {
			r := clitest.RunWithStdin("",
				append([]string{"tail", input}, strings.Fields("-o json --type reject --until 1m "+args)...)...)
			if r.Status != 0 || r.Out != strings.Join(want, "") {
				t.Errorf("%s %s: status %d, %d lines, want %d: %s",
					input, args, r.Status, strings.Count(r.Out, "\n"), len(want), r.Err)
			}
		}
	}

	rotated := clitest.ConfigFile(t, strings.Join(rejects[20:], ""))
	if r := clitest.RunWithStdin("", "tail", rotated, "-n", "1000", "--until", "1m"); !strings.Contains(r.Err,
		"the file begins at") {
		t.Errorf("got %+v, want a note on where the file begins", r)
	}
	if r := clitest.RunWithStdin(string(log), "tail", "-o", "json", "--type", "reject", "--since", minute(3), "--until",
		minute(5)); r.Out != rejects[3]+rejects[4] {
		t.Errorf("got %+v, want the Rejects of minutes 3 and 4", r)
	}
}

// One Reject among Accepts leads its line if the user asks for it.
func TestAskedAcknowledgementLeads(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 9, 1)
	p.Line("share.ack", 2,
		`"ack":{"asked":[{"first":0,"last":2,"type":"accept"},{"first":3,"last":3,"type":"reject"},{"first":4,"last":9,"type":"accept"}],"forwarded":"same"},`+
			logtest.Letters(3, 3, "")+","+logtest.Accepted)

	for args, want := range map[string]string{
		"--type ack":                     "accept",
		"--type reject":                  "reject",
		"--type ack --offset 3":          "reject",
		"--type dead_letter --until now": "reject",
		"--type got --until 23:59":       "got",
	} {
		r := clitest.RunWithStdin(strings.Join(p.Written(), ""), strings.Fields("tail "+args)...)
		if words := strings.Fields(r.Out); strings.Count(r.Out, "\n") != 1 || words[2] != want {
			t.Errorf("%s: got %+v, want one line with %q", args, r, want)
		}
	}
}
