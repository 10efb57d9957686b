package page

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

func run(t *testing.T, ctx context.Context, script string) {
	t.Helper()
	do(t, ctx, chromedp.Evaluate[chromedp.Void](script))
}

// submit searches for a text.
func submit(t *testing.T, ctx context.Context, text string) {
	t.Helper()
	run(t, ctx, `document.querySelector('#filter').value = ''`)
	do(t, ctx, chromedp.SendKeys("#filter", text+"\r"))
}

// isInSight returns an expression that tells whether an element is in the viewport.
func isInSight(selector string) string {
	return fmt.Sprintf(`(box => box?.height > 0 && box.top >= 0 && box.bottom <= innerHeight + 1)(
		document.querySelector(%q)?.getBoundingClientRect())`, selector)
}

func awaitRecord(t *testing.T, ctx context.Context, group, record string) {
	t.Helper()
	awaitText(t, ctx, "#story .command code", "explain "+record+" --group "+group+"( |$)")
}

func TestSearch(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncident(t, "orders", "backorders")
	in.work("orders", 25, accept)
	in.work("backorders", 25, accept)
	in.crash("backorders", 2) // so this group comes first
	in.cluster.SetGroupConfigs("or-ders", map[string]string{"share.auto.offset.reset": "earliest"})
	in.settle("or-ders", 5, accept) // a second group in the topic of orders
	for _, client := range []string{"packer-1", "packer-10"} {
		in.produce("orders", 1)
		in.settleBy(in.join("orders", client), 1, accept)
	}
	ctx := browserForOutages(t, in.address())
	awaitGroup(t, ctx, "backorders")

	t.Run("an exact name wins", func(t *testing.T) {
		submit(t, ctx, "orders-jobs/0/20")
		awaitRecord(t, ctx, "orders", "orders-jobs/0/20")
		checkLacks(t, ctx, "#story", "redrive history") // the record was accepted
		for _, group := range []string{"backorders", "orders"} {
			submit(t, ctx, group)
			awaitText(t, ctx, "#group-title", "^"+group+"$")
		}
	})
	t.Run("several groups are offered", func(t *testing.T) {
		submit(t, ctx, "orders-jobs-0@3")
		awaitText(t, ctx, "#found", `orders-jobs/0/3: ?or-ders ?orders$`)
		do(t, ctx, chromedp.Click("#found a"))
		awaitRecord(t, ctx, "or-ders", "orders-jobs/0/3")
	})
	t.Run("a member that holds nothing", func(t *testing.T) {
		submit(t, ctx, "packer-1")
		awaitText(t, ctx, "#group-title", "^orders$")
		until[bool](t, ctx, `[...document.querySelectorAll('#member-rows tr')].map(e => e.item.client_id).join() === 'packer-1'`)
		until[bool](t, ctx, isInSight("#member-rows tr"))
	})
	t.Run("a record that was not delivered", func(t *testing.T) {
		submit(t, ctx, "backorders-jobs/0/27")
		awaitText(t, ctx, "#story", "^backorders-jobs/0/27 This record has not been delivered")
		in.work("backorders", 1, accept)
		awaitRecord(t, ctx, "backorders", "backorders-jobs/0/27")
	})
	t.Run("the address holds the view", func(t *testing.T) {
		submit(t, ctx, "orders-jobs/0/20")
		awaitRecord(t, ctx, "orders", "orders-jobs/0/20")
		submit(t, ctx, "backorders")
		awaitGroup(t, ctx, "backorders")
		run(t, ctx, `history.back()`)
		awaitRecord(t, ctx, "orders", "orders-jobs/0/20")
		do(t, ctx, chromedp.Reload())
		awaitRecord(t, ctx, "orders", "orders-jobs/0/20")
		run(t, ctx, `history.forward()`)
		awaitGroup(t, ctx, "backorders")
		until[bool](t, ctx, `document.querySelector('#filter').value === 'backorders'`)

		do(t, ctx, chromedp.Navigate(in.address()+"?record=orders-jobs/0/21."))
		awaitRecord(t, ctx, "orders", "orders-jobs/0/21")
	})
	t.Run("text in the address stays text", func(t *testing.T) {
		const text = `<img src=x>"';$(x)&#%`
		parameters := url.Values{"group": {text}, "search": {text}, "record": {"$(x)/0/1"}}
		do(t, ctx, chromedp.Navigate(in.address()+"?"+parameters.Encode()))
		until[bool](t, ctx, fmt.Sprintf(`document.querySelector('#group-title').title === %q && document.querySelector('#filter').value === %[1]q`, text))
		do(t, ctx, chromedp.SendKeys("#filter", "\r"))
		awaitText(t, ctx, "#found", "^No group, topic, member or proxy .*<img src=x>")
		until[bool](t, ctx, `!document.images.length && !document.querySelector('#story').textContent`)
	})

	do(t, ctx, chromedp.Navigate(in.address()))
	awaitText(t, ctx, "#groups", "backorders")
	submit(t, ctx, "backorders")
	awaitGroup(t, ctx, "backorders")
	must(t, in.proxy.Kill())
	t.Run("a failed search says so, and ends", func(t *testing.T) {
		submit(t, ctx, "orders-jobs/0/20")
		awaitText(t, ctx, "#found", "failed: ackproxy did not respond")
		in.restartWithoutJournal()
		delete(in.workers, "orders")
		in.work("orders", 1, accept)
		awaitText(t, ctx, "#link", "^Live$")
		awaitText(t, ctx, "#groups-title", "Groups [1-9]")
		awaitText(t, ctx, "#group-title", "^backorders$")
	})
	t.Run("a record that only the audit file has", func(t *testing.T) {
		submit(t, ctx, "orders-jobs/0/20")
		awaitText(t, ctx, "#story", "Delivery 1.* explain orders-jobs/0/20 --group orders")
	})
	t.Run("a record that is too old", func(t *testing.T) {
		must(t, os.Remove(in.proxy.Audit))
		submit(t, ctx, "orders-jobs/0/21")
		awaitText(t, ctx, "#story", "too old .* explain orders-jobs/0/21 --group orders")
	})
}

func TestFailedRecords(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncident(t, "billing")
	in.work("billing", 10, accept)
	in.work("billing", 2, reject)
	in.produce("billing", 1)
	in.settleBy(in.join("billing", "<img src=x>"), 5, release)
	in.work("billing", 400, accept) // the grid no longer has the failed records
	ctx := browser(t, in.address())
	awaitGroup(t, ctx, "billing")

	t.Run("the list", func(t *testing.T) {
		const at = ` \d\d:\d\d:\d\d `
		awaitText(t, ctx, "#failed-rows", `^billing-jobs/0/12`+at+`released at the delivery limit <img src=x> 5 topic dlq.all `+
			`billing-jobs/0/11`+at+`rejected worker 1 topic dlq.all billing-jobs/0/10`+at+`rejected worker 1 topic dlq.all$`)

		run(t, ctx, `document.querySelector('#failed-rows button').focus()`)
		do(t, ctx, chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Enter))
		awaitRecord(t, ctx, "billing", "billing-jobs/0/11")
		awaitText(t, ctx, "#story", "has not read the redrive history")
		photograph(t, ctx, "failed", "#failed")
		checkFit(t, ctx, "failed")
		axe(t, ctx)
	})
	t.Run("one zone", func(t *testing.T) {
		zone, err := time.LoadLocation(serverZone)
		must(t, err)
		awaitText(t, ctx, "header", `Times in UTC\+05:45`)
		at := eval(t, ctx, chromedp.Evaluate[int64](`document.querySelector('#failed-rows tr').item.at`))
		awaitText(t, ctx, "#failed-rows [data-f=time]", time.UnixMilli(at).In(zone).Format(time.TimeOnly))
	})
	t.Run("a frozen grid is drawn again", func(t *testing.T) {
		run(t, ctx, `document.querySelector('#freeze').click()`)
		for _, width := range []int64{700, 1440} {
			resize(t, ctx, width, 900)
			until[bool](t, ctx, `[...document.querySelectorAll('#grid, #rows canvas')].every(c => Math.abs(c.width - c.clientWidth * devicePixelRatio) < 2)`)
		}
	})
}
