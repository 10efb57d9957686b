package page

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	shopDLQ       = "dlq.shop"
	shopScheduled = "ackproxy-scheduled." + shopDLQ

	badPostcode = "postcode 1011 is not in the delivery area"
	cardExpired = "the card has expired"
)

// shop is a broker with dead letters, and "ackproxy dlq ui" for it.
type shop struct {
	t        *testing.T
	cluster  *kfake.Cluster
	network  testkit.Network
	client   *kgo.Client
	registry *registrytest.Registry
	ui       *kafka.Process
	// nextOffset is that of the next dead letter's source record.
	nextOffset int64
}

func startShop(t *testing.T) *shop {
	testenv.Needs(t, "Chromium")
	s := &shop{t: t, registry: registrytest.Start(t), nextOffset: 80_000}
	s.cluster = testkit.Broker(t, kfake.SeedTopics(1, "orders", "payments", "emails", shopDLQ, shopScheduled),
		kfake.ListenFn(s.network.Listen), kfake.BrokerConfigs(map[string]string{"group.share.session.timeout.ms": "600000"}))

	var err error
	s.client, err = kgo.NewClient(kgo.SeedBrokers(s.cluster.ListenAddrs()...))
	must(t, err)
	t.Cleanup(s.client.Close)
	return s
}

// failedOrder returns the dead letter of an order that a worker has rejected.
func failedOrder(number int, message string) letter.Letter {
	return letter.Letter{
		Group: "shipping", Topic: "orders", ClientID: "shipping-worker-2", Member: "Zk3v9QxTRy2mB7cW1nLp0A",
		Reason: letter.ClientReject, Message: message, DeliveryCount: 1, Time: time.Now(), Payload: letter.Full,
		Source: &policy.Record{
			Key:     fmt.Appendf(nil, "order-%d", number),
			Value:   fmt.Appendf(nil, `{"order":%d,"customer":{"id":"cus_%d"},"postcode":"1011"}`, number, 1000+number%97),
			Headers: []policy.RecordHeader{{Key: "trace-id", Value: fmt.Appendf(nil, "trace-%d", number)}},
		},
	}
}

func failedOrders(first, count int, message string) (letters []letter.Letter) {
	for number := first; number < first+count; number++ {
		letters = append(letters, failedOrder(number, message))
	}
	return letters
}

// write gives each dead letter a source record of its own, at an offset that no copy reaches.
func (s *shop) write(letters ...letter.Letter) {
	var records []*kgo.Record
	for _, dead := range letters {
		dead.TopicID = s.cluster.TopicInfo(dead.Topic).TopicID
		dead.Offset = s.nextOffset
		s.nextOffset++

		record := &kgo.Record{Topic: shopDLQ, Key: dead.Source.Key, Value: dead.Source.Value, Timestamp: dead.Time}
		if dead.Retry != nil {
			record.Topic = shopScheduled
		}
		for _, header := range dead.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(header))
		}
		records = append(records, record)
	}
	must(s.t, s.client.ProduceSync(s.t.Context(), records...).FirstErr())
}

// joinIdleWorker gives the group a member that takes no job. A long replay then waits for it.
func (s *shop) joinIdleWorker() {
	s.cluster.SetGroupConfigs("shipping", map[string]string{"share.auto.offset.reset": "earliest"})
	conn, err := attack.Dial(s.cluster.ListenAddrs()[0], "")
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	must(s.t, conn.Join(attack.Member{Group: "shipping", ID: "idle"}, "orders"))
}

// copies returns the records that replays have sent to the topic of the orders.
func (s *shop) copies() (records []*kgo.Record) {
	end := s.cluster.PartitionInfo("orders", 0).HighWatermark
	reader, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.ListenAddrs()...), kgo.ConsumeTopics("orders"), kgo.KeepControlRecords())
	must(s.t, err)
	defer reader.Close()

	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for next := int64(0); next < end; {
		fetches := reader.PollFetches(ctx)
		must(s.t, fetches.Err())
		for record := range fetches.RecordsAll() {
			next = record.Offset + 1
			if !record.Attrs.IsControl() {
				records = append(records, record)
			}
		}
	}
	return records
}

func (s *shop) checkCopies(want int) {
	s.t.Helper()
	if got := len(s.copies()); got != want {
		s.t.Errorf("the topic has %d copies, want %d", got, want)
	}
}

var printedAddress = regexp.MustCompile(`(http://\S+)\n|login proxy at (\S+)\.\n`)

// serve starts the command. It returns its link, or with --secret-file its address.
func (s *shop) serve(args ...string) string {
	program, err := gateway.Program()
	must(s.t, err)
	dir := s.t.TempDir()
	output, err := os.Create(filepath.Join(dir, "output"))
	must(s.t, err)
	defer output.Close()

	connection := []string{"dlq", "ui", "--bootstrap-server", s.cluster.ListenAddrs()[0], "--schema-registry", s.registry.URL()}
	ui, err := kafka.Start(program, append(connection, args...), kafka.ProcessOptions{Output: output, Dir: dir})
	must(s.t, err)
	s.ui = ui
	s.t.Cleanup(func() { ui.Kill() })

	var found []string
	testkit.Within(s.t, patience, "the address of the page", func() bool {
		printed, err := os.ReadFile(output.Name())
		must(s.t, err)
		found = printedAddress.FindStringSubmatch(string(printed))
		if found == nil && !ui.Running() {
			s.t.Fatalf("the command has ended:\n%s", printed)
		}
		return found != nil
	})
	return found[1] + found[2]
}

// loginProxy stands for a login proxy that serves the page beneath a path.
type loginProxy struct {
	address   string
	isExpired atomic.Bool
	// intercept, if set, gets each request before the page's server does.
	intercept atomic.Pointer[func(*http.Request)]
}

func (s *shop) serveBehindLogin(user string, args ...string) *loginProxy {
	const secret = "0123456789abcdef0123456789abcdef"
	file := filepath.Join(s.t.TempDir(), "secret")
	must(s.t, os.WriteFile(file, []byte(secret), 0o600))
	upstream := &url.URL{Scheme: "http", Host: s.serve(append(args, "--secret-file", file)...)}

	forward := http.StripPrefix("/tools/letters", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(upstream)
			r.Out.Host = r.In.Host
			r.Out.Header.Set("X-Ackproxy-Secret", secret)
			r.Out.Header.Set("X-Forwarded-Email", user)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	proxy := &loginProxy{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept := proxy.intercept.Load(); intercept != nil {
			(*intercept)(r)
		}
		if proxy.isExpired.Load() {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	s.t.Cleanup(server.Close)
	proxy.address = server.URL + "/tools/letters/"
	return proxy
}

// locate waits for a link or a button whose text starts with the label, and returns its centre.
func locate(t *testing.T, ctx context.Context, scope, label string) (x, y float64) {
	t.Helper()
	script := fmt.Sprintf(`(() => {
		const controls = [...document.querySelectorAll(%q)].flatMap(part => [...part.querySelectorAll('a, button, summary, label')]);
		const control = controls.find(c => c.checkVisibility() && c.textContent.startsWith(%q));
		if (!control || document.querySelector('[aria-busy]')) return false;
		control.scrollIntoView({block: 'nearest'});
		const box = control.getClientRects()[0];
		return [box.x + box.width / 2, box.y + box.height / 2];
	})()`, scope, label)
	centre, err := chromedp.Run(ctx, chromedp.Poll[[]float64](script, chromedp.WithPollingTimeout(patience)))
	if err != nil {
		t.Fatalf("%s has no %q: %v; the page says %q", scope, label, err, textOf(t, ctx, "body"))
	}
	return centre[0], centre[1]
}

// click also takes the pointer away, because the page keeps the rows under it still.
func click(t *testing.T, ctx context.Context, scope, label string) {
	t.Helper()
	x, y := locate(t, ctx, scope, label)
	do(t, ctx, chromedp.MouseClickXY(x, y), chromedp.MouseEvent("mouseMoved", 1, 1))
}

// confirm starts the action of the dialog, waits for its result, and closes it.
func confirm(t *testing.T, ctx context.Context, label, result string) {
	t.Helper()
	click(t, ctx, "dialog", label)
	awaitText(t, ctx, "dialog", result)
	click(t, ctx, "dialog", "Close")
	until[bool](t, ctx, `!document.querySelector('dialog').open && !location.hash.includes('action=')`)
}

func visit(t *testing.T, ctx context.Context, fragment string) {
	t.Helper()
	run(t, ctx, fmt.Sprintf(`location.hash = %q`, fragment))
}

func search(t *testing.T, ctx context.Context, text string) {
	t.Helper()
	run(t, ctx, `document.querySelector('#search').select()`)
	do(t, ctx, chromedp.SendKeys("#search", text+"\r"))
	awaitText(t, ctx, "h1", regexp.QuoteMeta(text))
}

// retype replaces a text in the editor.
func retype(t *testing.T, ctx context.Context, old, text string) {
	t.Helper()
	run(t, ctx, fmt.Sprintf(`{
		const editor = document.querySelector('#editor'), at = editor.value.indexOf(%q);
		editor.setSelectionRange(at, at + %d);
	}`, old, len(old)))
	do(t, ctx, chromedp.KeyEvent(text))
}

// newTab opens another tab of the same browser.
func newTab(t *testing.T, ctx context.Context, address string) (tab context.Context, closeTab func()) {
	t.Helper()
	tab, closeTab = chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	must(t, chromedp.Do(tab, chromedp.EmulateViewport(1440, 900))) // the tab lives as long as the context of its first call
	do(t, tab, chromedp.Navigate(address))
	return tab, closeTab
}

func withoutSecret(link string) (address, secret string) {
	address, secret, _ = strings.Cut(link, "#secret=")
	return address, secret
}

// checkNoActions fails if the screen has a button or a checkbox for an action.
func checkNoActions(t *testing.T, ctx context.Context) {
	t.Helper()
	const controls = `[...document.querySelectorAll('#screen :is(button, input)')].map(control => control.outerHTML)`
	if found := eval(t, ctx, chromedp.Evaluate[[]string](controls)); len(found) > 0 {
		t.Errorf("the page offers %q, want no action", found)
	}
}

// checkPhone fails if the page or its dialog scrolls sideways on a phone.
func checkPhone(t *testing.T, ctx context.Context, name string) {
	t.Helper()
	resize(t, ctx, 390, 844)
	const tooWide = `[...document.querySelectorAll('html, dialog[open], #activity')].filter(e => e.scrollWidth > e.clientWidth).map(e => e.tagName)`
	if found := eval(t, ctx, chromedp.Evaluate[[]string](tooWide)); len(found) > 0 {
		t.Errorf("%s: %q scrolls sideways at 390 pixels", name, found)
	}
	resize(t, ctx, 1440, 900)
	photograph(t, ctx, "dlq-"+name, "header")
}
