package page

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startMembers starts a proxy with n members that hold two records each. settle[i] makes member i settle one of them.
func startMembers(t *testing.T, n int) (g *gateway.Gateway, settle []func(types []int8)) {
	c := testkit.Broker(t, kfake.SeedTopics(1, "orders"),
		kfake.BrokerConfigs(map[string]string{"group.share.record.lock.duration.ms": "600000"}))
	c.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	g, err := gateway.Start(t.Context(), gateway.Options{Upstream: c.ListenAddrs()[0], Brokers: 1, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() { g.Kill() })
	producer, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.DefaultProduceTopic("orders"))
	must(t, err)
	defer producer.Close()

	for range 2 * n {
		producer.Produce(t.Context(), &kgo.Record{}, nil)
	}
	must(t, producer.Flush(t.Context()))

	topic := c.TopicInfo("orders").TopicID
	for i := range n {
		conn, err := attack.Dial(g.Bootstrap(), "")
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		conn.ClientID = fmt.Sprint("worker-", i)
		member := attack.Member{Group: "billing", ID: fmt.Sprint("member-", i)}
		must(t, conn.Join(member, "orders"))
		first, err := conn.Acquire(&member, topic, 2)
		must(t, err)
		settle = append(settle, func(types []int8) {
			must(t, conn.SetDeadline(time.Now().Add(patience)))
			_, err := conn.Ask(member.Acknowledge(attack.Ack{Topic: topic, First: first, Last: first, Types: types}))
			must(t, err)
		})
	}
	return g, settle
}

// The web UI lists 50 members with their rates, on desktops and phones.
func TestFiftyMembers(t *testing.T) {
	testenv.Needs(t, "Chromium")
	g, settle := startMembers(t, 50)
	ctx := browser(t, "http://"+g.Admin+"/")
	const names = `[...document.querySelectorAll('#member-rows [data-f=name]')].map(e => e.textContent)`
	until[bool](t, ctx, names+`.length === 50 && `+names+`[10] === 'worker-10'`)

	settle[3]([]int8{1})
	settle[7](attack.Rejects)
	do(t, ctx, chromedp.Evaluate[chromedp.Void](`{ const sort = document.querySelector('#member-sort'); sort.value = 'reject'; sort.dispatchEvent(new Event('change')); }`))
	until[bool](t, ctx, names+`[0] === 'worker-7' && document.querySelector('#member-rows [data-f=reject]').textContent > 0`)
	until[bool](t, ctx, `[...document.querySelectorAll('#notes > li')].some(e => e.item.kind === 'lost' && e.textContent.includes('dead letter'))`)

	for _, width := range []int64{1440, 1000, 400} {
		resize(t, ctx, width, 900)
		for _, e := range eval(t, ctx, chromedp.Evaluate[[]string](overflowing)) {
			t.Errorf("%d wide, this does not fit: %s", width, e)
		}
		if *screenshots != "" {
			must(t, os.WriteFile(filepath.Join(*screenshots, fmt.Sprint("members-", width, ".png")), eval(t, ctx, chromedp.FullScreenshot(100)), 0o644))
		}
	}

	do(t, ctx, chromedp.Evaluate[chromedp.Void](`document.querySelector('#member-rows button').click()`))
	until[bool](t, ctx, names+`.length === 1`)

	const renewed = `import('/window.js').then(({ describe }) =>
		describe([4, 4, 'acquired', 1, 0, 2_207_000, 0, false, 1_000_000], { members: ['svc'], proxies: ['pod-c'], lock_ms: 10_000 }, 2_200_000).replaceAll('\u00a0', ' '))`
	if got, want := eval(t, ctx, chromedp.Evaluate[string](renewed, chromedp.EvalAwaitPromise)), "held by svc on pod-c for 20 min 0 s, renewed for another 7 s"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
