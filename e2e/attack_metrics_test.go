package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var (
	holdMetric = regexp.MustCompile(`(?m)^ackproxy_share_(hold_seconds|lock_used_ratio|redeliveries|expired_locks|late_acks|unanswered)\w*\{.*$`)
	ageSeries  = regexp.MustCompile(`(?m)^ackproxy_share_oldest_held_seconds\{.*\}`)
)

// attackHolds acknowledges, renews and fetches Alice's records under her name and under others, while she holds them. The
// metrics of hold times, redeliveries, expired locks and ages must stay as they were.
func attackHolds(t *testing.T, r *attackRig) {
	c, hers := r.member(t, alice, r.group, r.topic)
	names := kmsg.NewPtrMetadataRequest() // from the answer, ackproxy learns the topic's name
	names.Version = 12
	_, err := c.Ask(names)
	noError(t, err)
	first, err := c.Acquire(hers, r.id, 5)
	noError(t, err)

	// accepted has Alice accept one more record, and returns the metrics once they have counted it, and all before it.
	var accepts int64
	accepted := func() string {
		offset := first + accepts
		_, err := c.Ask(hers.Acknowledge(attack.Ack{Topic: r.id, First: offset, Last: offset, Types: []int8{accept}}))
		noError(t, err)
		hers.Epoch++
		accepts++
		testkit.EventuallyAll(t, func(try *testkit.Attempt) {
			metrics, err := r.Metrics(t.Context())
			for _, histogram := range []string{"hold_seconds", "lock_used_ratio"} {
				count := fmt.Sprintf("ackproxy_share_%s_count{group=%q,topic=%q} ", histogram, r.group, r.topic)
				if !strings.Contains(metrics, count) || strings.Contains(metrics, fmt.Sprint(count, accepts-1, "\n")) {
					try.Errorf("%s has not counted Alice's Accept number %d (error: %v)", histogram, accepts, err)
				}
			}
		})
		metrics, err := r.Metrics(t.Context()) // the last scrape may have read the other series before the histograms
		noError(t, err)
		return metrics
	}
	before := accepted()

	for _, user := range attackers {
		for _, m := range []attack.Member{*hers, {Group: "bob-" + r.group, ID: "BBBBBBBBBBBBBBBBBBBBBB"}} {
			for _, kind := range []int8{accept, release, reject, renew} {
				claim := attack.Ack{Topic: r.id, Last: attackRecords - 1, Types: []int8{kind}}
				for _, q := range []kmsg.Request{m.Acknowledge(claim), m.Fetch(5, claim)} {
					_, err := attack.Told(r.Bootstrap(), user, q)
					noError(t, err)
				}
			}
		}
	}
	after := accepted()

	// Alice's own second record is in the buckets and the sums.
	stable := func(metrics string) []string {
		lines := slices.DeleteFunc(holdMetric.FindAllString(metrics, -1), func(line string) bool {
			return strings.Contains(line, r.group+`"`) && !strings.Contains(line, "bob-") && (strings.Contains(line, "_bucket{") || strings.Contains(line, "_sum{"))
		})
		return append(lines, ageSeries.FindAllString(metrics, -1)...)
	}
	want := strings.ReplaceAll(strings.Join(stable(before), "\n"), "} 1", "} 2")
	if got := strings.Join(stable(after), "\n"); got != want || len(stable(after)) != 7 {
		t.Errorf("the metrics are\n%s\nwant\n%s", got, want)
	}
}
