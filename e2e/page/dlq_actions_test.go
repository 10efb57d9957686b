package page

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// tabTo presses Tab until the focus is on a control whose text starts with the label.
func tabTo(t *testing.T, ctx context.Context, label string) {
	t.Helper()
	const maxPresses = 30
	for range maxPresses {
		do(t, ctx, chromedp.KeyEvent(kb.Tab))
		if strings.HasPrefix(textOf(t, ctx, ":is(a, button):focus-visible"), label) {
			return
		}
	}
	t.Fatalf("Tab does not reach %q", label)
}

// A keyboard is enough to find a job and replay it. Escape cancels, and the result has an address.
func TestDLQKeyboard(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrders(48_212, 3, badPostcode)...)
	ctx := browser(t, s.serve())
	awaitText(t, ctx, "#causes", "postcode")

	do(t, ctx, chromedp.KeyEvent("/"))
	until[bool](t, ctx, `document.activeElement.id === 'search'`)
	do(t, ctx, chromedp.KeyEvent(kb.Backspace+"48213"+kb.Enter)) // unlike a keyboard, chromedp has also typed the slash
	awaitText(t, ctx, "h1:focus", "48213")
	awaitText(t, ctx, "#letters", "order-48213")
	tabTo(t, ctx, "order-48213")
	do(t, ctx, chromedp.KeyEvent(kb.Enter))
	awaitText(t, ctx, "h1:focus", "^order-48213$")
	checkLacks(t, ctx, ".title", "Edit")

	tabTo(t, ctx, "Replay")
	do(t, ctx, chromedp.KeyEvent(kb.Enter))
	awaitText(t, ctx, "dialog", "This will send 1 job")
	do(t, ctx, chromedp.KeyEvent(kb.Escape))
	awaitText(t, ctx, ".title button:focus", "^Replay$")
	until[bool](t, ctx, `performance.getEntriesByType('resource').some(request => request.name.endsWith('/action/stop'))`)
	s.checkCopies(0)

	do(t, ctx, chromedp.KeyEvent(kb.Enter))
	awaitText(t, ctx, "dialog[open]", "This will send 1 job")
	tabTo(t, ctx, "Replay 1 job")
	do(t, ctx, chromedp.KeyEvent(kb.Enter))
	awaitText(t, ctx, "dialog", "^Replay done .*Replayed 1 job")
	do(t, ctx, chromedp.Reload())
	awaitText(t, ctx, "dialog[open]", "^Replay done .*Replayed 1 job")
	do(t, ctx, chromedp.KeyEvent(kb.Escape))
	awaitText(t, ctx, "#history", "Replayed.* Sent to orders")
	s.checkCopies(1)
}

// A correction changes one field. A long that JavaScript would round and the branch of a union stay as they are.
// The history names the user, and leads to the dead letter of a copy that fails again.
func TestDLQEdit(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	schema := s.registry.AddAvro(orderSchema)
	dead := failedOrder(48_213, "postcode 0115 is not valid for this country")
	dead.Source.Value = encodeOrder(schema, 48_213, "0115")
	s.write(dead)
	ctx := browserForOutages(t, s.serveBehindLogin("support@example.com", "--allow-edit").address+"#letter="+shopDLQ+"/0/0")

	click(t, ctx, ".title", "Edit and replay")
	retype(t, ctx, "0115", "10115")
	retype(t, ctx, "postcode", "zip")
	click(t, ctx, ".editor", "Review")
	awaitText(t, ctx, ".editor .refusal", `cannot be used.*(zip|postcode)`)
	checkPhone(t, ctx, "edit")
	retype(t, ctx, "zip", "postcode")
	click(t, ctx, ".editor", "Review")
	awaitText(t, ctx, "dialog", "This will send 1 job")
	awaitText(t, ctx, "dialog del", `^"postcode": "0115",$`)
	awaitText(t, ctx, "dialog ins", `^"postcode": "10115",$`)
	checkPhone(t, ctx, "edit-dialog")
	confirm(t, ctx, "Replay 1 job", "Replayed 1 job")

	awaitText(t, ctx, "#history", `Edited and replayed by support@example\.com`)
	awaitText(t, ctx, "#value", `"postcode": "0115"`)
	checkPhone(t, ctx, "replayed")
	copies := s.copies()
	if len(copies) != 1 {
		t.Fatalf("got %d copies, want 1", len(copies))
	}
	if want := encodeOrder(schema, 48_213, "10115"); !bytes.Equal(copies[0].Value, want) {
		t.Errorf("the copy has %v, want %v", schema.Decode(copies[0].Value), schema.Decode(want))
	}

	s.nextOffset = copies[0].Offset
	s.write(failedOrder(48_213, cardExpired))
	click(t, ctx, "#history", "Open the new dead letter")
	awaitText(t, ctx, "#reason", cardExpired)
}

// A cause is replayed once despite a double click, without what is unconfirmed or has arrived since. A discard needs a note.
func TestDLQBulkActions(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	unconfirmed := failedOrder(9, badPostcode)
	unconfirmed.LimitUnknown = true
	s.write(append(failedOrders(1, 4, badPostcode), unconfirmed)...)
	ctx := browser(t, s.serve())

	click(t, ctx, "#causes", "Replay")
	awaitText(t, ctx, "dialog", `This will send 4 jobs .* Skips 1 job: The job may already have finished`)
	checkPhone(t, ctx, "replay-dialog")
	s.write(failedOrder(5, badPostcode))
	awaitText(t, ctx, ".totals", `^5 Open`)
	x, y := locate(t, ctx, "dialog", "Replay 4 jobs")
	do(t, ctx, chromedp.MouseClickXY(x, y, chromedp.ClickCount(2))) // the rest of a double click that has opened the dialog
	awaitText(t, ctx, "#start:not([aria-disabled])", `^Replay 4 jobs$`)
	do(t, ctx, chromedp.MouseClickXY(x, y), chromedp.MouseClickXY(x, y, chromedp.ClickCount(2)))
	awaitText(t, ctx, "dialog[open]", `^Replay done.* Replayed 4 jobs`)
	checkPhone(t, ctx, "result")
	click(t, ctx, "dialog", "Close")
	awaitText(t, ctx, ".totals", `^1 Open 1 Unconfirmed 0 Scheduled 4 Closed$`)
	s.checkCopies(4)

	click(t, ctx, "#causes", "Discard")
	awaitText(t, ctx, "dialog", `This will discard 2 jobs`)
	checkPhone(t, ctx, "discard-dialog")
	click(t, ctx, "dialog", "Discard 2 jobs")
	until[bool](t, ctx, `document.querySelector('#note:focus:user-invalid') !== null`)
	do(t, ctx, chromedp.KeyEvent("The customers have cancelled."))
	confirm(t, ctx, "Discard 2 jobs", "Discarded 2 jobs")
	awaitText(t, ctx, "#screen", `Nothing needs your attention.* 1 cause with only closed dead letters$`)
	checkPhone(t, ctx, "all-closed")
	s.checkCopies(4)
}

// An action goes on when its tab is closed. Another tab shows it, and can stop it.
func TestDLQActionOutlivesTab(t *testing.T) {
	t.Parallel()
	const jobs = 300
	s := startShop(t)
	s.write(failedOrders(1, jobs, badPostcode)...)
	s.joinIdleWorker()
	link := s.serve()
	address, _ := withoutSecret(link)
	ctx := browser(t, "about:blank")

	first, closeFirst := newTab(t, ctx, link)
	click(t, first, "#causes", "Replay")
	click(t, first, "dialog", "Replay 300 jobs")
	awaitText(t, first, "dialog", `^Replay running .* [1-9]\d* of 300`)
	checkPhone(t, first, "running")
	closeFirst()

	second, _ := newTab(t, ctx, address)
	awaitText(t, second, "#activity", `^Replay running`)
	checkPhone(t, second, "activity")
	click(t, second, "#activity", "Stop")
	awaitText(t, second, "#activity", `^Replay stopped`)
	sent := len(s.copies())
	if sent == 0 || sent == jobs {
		t.Errorf("the stopped replay has sent %d of %d jobs, want a part", sent, jobs)
	}
	awaitText(t, second, ".totals", fmt.Sprintf(`^%d Open`, jobs-sent))

	click(t, second, "#activity", "Dismiss")
	do(t, second, chromedp.Reload())
	awaitText(t, second, "#causes", "postcode")
	awaitText(t, second, "#activity", `^$`)
}

// The demo prints the link of its own page, on which a replayed job runs.
func TestDLQInDemo(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	v := startTour(t, "--tls", "--members", "1") // a faulty member would delay the copy
	ctx := browser(t, v.letterLink)

	click(t, ctx, "#causes", "Rejected by the worker")
	click(t, ctx, "#letters", "order-")
	awaitText(t, ctx, "#value", `"id": "cus_\d+"`)
	awaitText(t, ctx, ".title", "Edit and replay")
	click(t, ctx, ".title", "Replay")
	confirm(t, ctx, "Replay 1 job", "Replayed 1 job")
	awaitText(t, ctx, "#history", `The group is done with the job|Open the new dead letter`) // the members reject a few jobs by chance
	photograph(t, ctx, "dlq-demo", "header")

	must(t, v.demo.Signal(syscall.SIGINT))
	if err := v.demo.Wait(t.Context()); err != nil {
		t.Errorf("after a replay, the demo ends with %v:\n%s", err, v.printed())
	}
}
