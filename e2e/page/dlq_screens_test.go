package page

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each screen of the page for dead letters has an address, Back returns to it, and it fits a phone.
func TestDLQScreens(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.writeBadDay()
	ctx := browser(t, s.serve("--allow-edit"))

	awaitText(t, ctx, ".totals", `^212 Open 3 Unconfirmed 12 Scheduled 0 Closed$`)
	awaitText(t, ctx, "#causes tbody tr", `^payment provider answered … after … ms payments → billing .* 164 open 0 0 7 h ago Replay Discard$`)
	checkLacks(t, ctx, "#screen", "Nothing needs")
	checkPhone(t, ctx, "causes")

	click(t, ctx, "#causes", "postcode")
	awaitText(t, ctx, ".tabs [aria-current]", `^Open 41$`)
	awaitText(t, ctx, "#letters tbody tr", `order-48213 postcode 0115 is not valid for this country \{"order":48213.* min ago Open$`)
	checkPhone(t, ctx, "letters")
	click(t, ctx, ".pager", "Older")
	awaitText(t, ctx, ".pager", `^26–41 of 41`)

	click(t, ctx, "#letters", "order-47933")
	awaitText(t, ctx, "#value", `^Value Avro · schema \d+ .*"ledger_entry": 9007199254740993`)
	awaitText(t, ctx, "#headers", `trace-id trace-47933`)
	awaitText(t, ctx, "#facts", `Worker shipping-worker-2 Attempts 1 Retry rounds None`)
	checkPhone(t, ctx, "letter")

	run(t, ctx, `history.back()`)
	awaitText(t, ctx, ".pager", `^26–41 of 41`)
	until[bool](t, ctx, `document.activeElement.textContent === 'order-47933'`)
	do(t, ctx, chromedp.Reload())
	awaitText(t, ctx, ".pager", `^26–41 of 41`)
	run(t, ctx, `history.go(-2)`)
	awaitText(t, ctx, "h1", `^Failed jobs`)

	click(t, ctx, "#causes", "the mail server")
	awaitText(t, ctx, ".tabs [aria-current]", `^Scheduled 12$`)
	search(t, ctx, "value.customer.id=cus_1004")
	awaitText(t, ctx, ".tabs [aria-current]", `^All \d`)
	awaitText(t, ctx, "#letters", `order-48213 orders → shipping`)
	checkLacks(t, ctx, "#letters", `cus_10(0[^4]|[^0])`)
	checkPhone(t, ctx, "search")
	search(t, ctx, "no such text")
	awaitText(t, ctx, ".empty", `^Nothing found`)
	checkPhone(t, ctx, "nothing-found")
}

// The accessibility checker axe-core finds no problem on any screen, in light and dark, on desktops and phones.
func TestDLQAccessibility(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrders(1, 2, badPostcode)...)
	ctx := browser(t, s.serve("--allow-edit"))

	awaitText(t, ctx, "#causes", "postcode")
	axe(t, ctx)
	visit(t, ctx, "#state=all")
	awaitText(t, ctx, "#letters", "order-1")
	axe(t, ctx)
	click(t, ctx, "#letters", "order-1")
	awaitText(t, ctx, "#value", "postcode")
	axe(t, ctx)
	click(t, ctx, ".title", "Discard")
	awaitText(t, ctx, "dialog", "This will discard")
	axe(t, ctx)
}

// New dead letters appear by themselves, but wait while they would move the rows that the user works with.
func TestDLQFollows(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	ctx := browser(t, s.serve())
	awaitText(t, ctx, ".empty", `^Nothing needs your attention`)
	checkPhone(t, ctx, "empty")

	s.write(failedOrder(1, badPostcode))
	click(t, ctx, "#causes", "postcode")
	awaitText(t, ctx, "#letters tbody tr", `order-1 `)
	run(t, ctx, `getSelection().selectAllChildren(document.querySelector('h1'))`)
	s.write(failedOrder(2, badPostcode))
	awaitText(t, ctx, "#letters tbody tr", `order-2 `)
	if selected := eval(t, ctx, chromedp.Evaluate[string](`String(getSelection())`)); !strings.HasPrefix(selected, "postcode") {
		t.Errorf("the selected text is %q, want the heading still", selected)
	}

	x, y := locate(t, ctx, "#letters", "order-2")
	do(t, ctx, chromedp.MouseEvent("mouseMoved", x, y))
	s.write(failedOrder(3, badPostcode))
	awaitText(t, ctx, ".news", `^Show 1 new$`)
	click(t, ctx, "#letters", "Select order-2")
	s.write(failedOrder(4, badPostcode))
	awaitText(t, ctx, ".news", `^Show 2 new$`)
	awaitText(t, ctx, "#letters tbody tr", `order-2 `)
	checkPhone(t, ctx, "selection")

	click(t, ctx, ".news", "Show 2 new")
	awaitText(t, ctx, "#letters tbody tr", `order-4 `)
	awaitText(t, ctx, "#letters tbody tr:has(:checked)", `order-2 `)
	click(t, ctx, ".toolbar", "Replay selected")
	confirm(t, ctx, "Replay 1 job", `Replayed 1 job`)
	if copies := s.copies(); len(copies) != 1 || string(copies[0].Key) != "order-2" {
		t.Errorf("got the copies %v, want only that of order-2", copies)
	}
}

// While a search runs, the page shows its progress, and does not say that it has found nothing.
func TestDLQRunningSearch(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrders(1, 2, badPostcode)...)
	ctx := browser(t, s.serve())
	awaitText(t, ctx, "#causes", "postcode")

	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	s.cluster.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		s.cluster.SleepControl(func() { <-released })
		return nil, nil, false
	})
	search(t, ctx, "cus_1002")
	awaitText(t, ctx, ".news", `^Searching$`)
	awaitText(t, ctx, ".empty", `^Searching…`)
	checkNoActions(t, ctx)
	photograph(t, ctx, "dlq-searching", "header")

	release()
	awaitText(t, ctx, "#letters", `^1 dead letter Replay all .*order-2 `)
	awaitText(t, ctx, ".news", `^$`)
}

// A slow response for a screen that the user has left changes nothing.
func TestDLQLateResponse(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrders(1, 2, badPostcode)...)
	proxy := s.serveBehindLogin("support@example.com")
	ctx := browser(t, proxy.address)
	awaitText(t, ctx, "#causes", "postcode")

	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	proxy.intercept.Store(new(func(r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the server refuses a part of a request
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(shopDLQ+"/0/0")) {
			<-released
		}
	}))
	// Once the page has parsed a response, it draws before the next task.
	run(t, ctx, `{
		const parse = Response.prototype.json;
		window.titles = [];
		Response.prototype.json = async function () {
			const body = await parse.call(this);
			if (body.result?.key?.text === 'order-1') setTimeout(() => titles.push(document.querySelector('h1').textContent));
			return body;
		};
	}`)

	visit(t, ctx, "#letter="+shopDLQ+"/0/0")
	until[bool](t, ctx, `document.querySelector('[aria-busy]') !== null`)
	visit(t, ctx, "#letter="+shopDLQ+"/0/1")
	awaitText(t, ctx, "h1", `^order-2$`)
	release()
	if title := until[string](t, ctx, `titles[0]`); title != "order-2" {
		t.Errorf("after the late response, the page shows %q, want order-2", title)
	}
}

// Without the brokers, the page says since when, keeps its data as old, offers no action, and recovers.
func TestDLQOutage(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrders(1, 3, badPostcode)...)
	ctx := browserForOutages(t, s.serve())
	awaitText(t, ctx, "#causes", `3 open .* Replay`)

	restore := s.network.Silence(t, s.cluster.ListenAddrs()[0])
	awaitText(t, ctx, "#notices", `^Kafka cannot be reached.* since \d+ \w+ \d{4}.* What you see is from `)
	awaitText(t, ctx, ".is-old #causes", `3 open`)
	checkNoActions(t, ctx)
	checkPhone(t, ctx, "outage")

	restore()
	awaitText(t, ctx, "#causes", `3 open .* Replay`)
	awaitText(t, ctx, "#notices", `^$`)
}

// The page tells an expired login from a server that is gone, and gives no all-clear for either.
func TestDLQLostServer(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	proxy := s.serveBehindLogin("support@example.com")
	ctx := browserForOutages(t, proxy.address)
	awaitText(t, ctx, ".empty", `^Nothing needs your attention`)

	proxy.isExpired.Store(true)
	awaitText(t, ctx, "#notices", `^Your login has expired\. No answer since .* Log in again$`)
	checkLacks(t, ctx, "#screen", "Nothing needs")
	checkPhone(t, ctx, "login-expired")
	s.write(failedOrder(1, badPostcode))
	proxy.isExpired.Store(false)
	awaitText(t, ctx, "#causes", `Replay`)

	must(t, s.ui.Stop(patience))
	awaitText(t, ctx, "#notices", `^The server of this page does not answer\. No answer since `)
	checkNoActions(t, ctx)
}

// A cluster without a dead-letter topic gets no all-clear, because the topics may be hidden.
func TestDLQWithoutTopics(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	deleted, err := kadm.NewClient(s.client).DeleteTopics(t.Context(), shopDLQ, shopScheduled)
	must(t, err)
	must(t, deleted.Error())

	ctx := browser(t, s.serve())
	awaitText(t, ctx, ".empty", `^No dead-letter topic was found`)
	checkPhone(t, ctx, "no-topics")
}

// With --read-only, no screen offers an action. A topic that the page cannot find prevents an all-clear.
func TestDLQReadOnly(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	ctx := browser(t, s.serve("--read-only", "--topic", shopDLQ, "--topic", "dlq.missing"))
	awaitText(t, ctx, "#notices", `cannot find .*dlq\.missing`)
	awaitText(t, ctx, ".empty", `^There may be failed jobs`)
	awaitText(t, ctx, "#user", `^Read-only`)

	s.write(failedOrder(1, badPostcode))
	awaitText(t, ctx, "#causes", "postcode")
	checkNoActions(t, ctx)
	click(t, ctx, "#causes", "postcode")
	awaitText(t, ctx, "#letters", "order-1")
	checkNoActions(t, ctx)
	click(t, ctx, "#letters", "order-1")
	awaitText(t, ctx, "#value", "postcode")
	checkNoActions(t, ctx)
}
