package page

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

var screenshots = flag.String("screenshots", "", "save pictures of the page in this `DIRECTORY`")

// holdRecords starts a proxy, and a member for each client id that receives records and keeps them.
func holdRecords(t *testing.T, topic, group string, clients []string) *gateway.Gateway {
	c := testkit.Broker(t, kfake.SeedTopics(1, topic), kfake.BrokerConfigs(map[string]string{"group.share.heartbeat.interval.ms": "200",
		"group.share.record.lock.duration.ms": "600000"}))
	c.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	g, err := gateway.Start(t.Context(), gateway.Options{Upstream: c.ListenAddrs()[0], Brokers: 1, Dir: t.TempDir(), Args: []string{"--allow-chaos"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Kill() })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, id := range clients {
		cl, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.ClientID(id), kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(1), kgo.FetchMaxWait(200*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		for range 4 {
			err = errors.Join(err, cl.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr())
		}
		if err = errors.Join(err, cl.PollFetches(ctx).Err()); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

// overflowing lists the elements that reach beyond their part of the page, or whose text is cut off.
const overflowing = `[...document.querySelectorAll('main > *')].flatMap(part => [part, ...part.querySelectorAll('*')].filter(e => e.checkVisibility() && !e.matches('.unseen') &&
	(e.getBoundingClientRect().right > Math.min(innerWidth, part.getBoundingClientRect().right) + 1 || e.scrollWidth > e.clientWidth + 1))).map(e => e.outerHTML.slice(0, 120))`

// Names of 249 characters stay in their place, and stay apart even if they differ only in the middle.
func TestLongNames(t *testing.T) {
	testenv.Needs(t, "Chromium")
	wide := strings.Repeat("W", 124)
	clients := []string{wide + "1" + wide, wide + "2" + wide, "org.springframework.kafka.KafkaListenerEndpointContainer#0-0"}
	g := holdRecords(t, strings.Repeat("topic", 50)[:249], strings.Repeat("group", 50)[:249], clients)
	program, _ := gateway.Program()
	if err := kafka.Run(t.Context(), program, "chaos", "arm", "lock-expiry", "--for", "10m", "--group", "other", "--admin", g.Admin); err != nil {
		t.Fatal(err)
	}
	ctx := browser(t, "http://"+g.Admin+"/")
	until[bool](t, ctx, `!!document.querySelector('#story .to') && document.querySelector('#notes').textContent.includes('lock-expiry is armed')`)
	for _, list := range []string{"#member-rows tr", "#legend li"} {
		shown := eval(t, ctx, chromedp.Evaluate[map[string]string](
			`Object.fromEntries([...document.querySelectorAll('`+list+`')].map(e => [e.title, e.querySelector('[data-f=name]').textContent]))`))
		if shown[clients[0]] == shown[clients[1]] || !strings.HasSuffix(shown[clients[2]], "#0-0") {
			t.Errorf("%s shows %q", list, shown)
		}
	}
	for _, width := range []int64{1440, 1000, 400} {
		resize(t, ctx, width, 900)
		for _, e := range eval(t, ctx, chromedp.Evaluate[[]string](overflowing)) {
			t.Errorf("%d wide, this does not fit: %s", width, e)
		}
		if *screenshots != "" {
			if err := os.WriteFile(filepath.Join(*screenshots, fmt.Sprint(width, ".png")), eval(t, ctx, chromedp.FullScreenshot(100)), 0o644); err != nil {
				t.Error(err)
			}
		}
	}
}

// A client id with quotes, markup and control characters is one piece of text in each sentence.
func TestNamesStayText(t *testing.T) {
	testenv.Needs(t, "Chromium")
	const markup, control = `a" <img src=x onerror="document.title='run'"> \`, "b\x1b[2J\u202e\n<b>"
	for client, want := range map[string]string{markup: markup, control: `b\x1b[2J\u202e\n<b>`} {
		g := holdRecords(t, "orders", "<i>group</i>", []string{client})
		ctx := browser(t, "http://"+g.Admin+"/")
		until[bool](t, ctx, `!!document.querySelector('#story .next code.name')`)
		if eval(t, ctx, chromedp.Evaluate[bool](
			`!!document.querySelector('main img, #group-title i') || document.title === 'run'`)) {
			t.Errorf("the client id %q, or the group's name, has become markup", client)
		}

		script := fmt.Sprintf(`import('/prose.js').then(({ prose }) => {
			const node = document.createElement('p');
			node.append(...prose(%s));
			return [...node.childNodes].map(part => part.nodeName + ' ' + part.textContent + ' ' +
				(part.childElementCount ?? 0));
		})`, strconv.Quote("Client "+english.Quote(client)+" is slow."))
		got := eval(t, ctx, chromedp.Evaluate[[]string](script, chromedp.EvalAwaitPromise))
		if !slices.Equal(got, []string{"#text Client  0", "CODE " + want + " 0", "#text  is slow. 0"}) {
			t.Errorf("the sentence has the parts %q, want the client id %q as the text of one code element", got, want)
		}
	}
}
