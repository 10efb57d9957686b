package page

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/policy"
)

// markup returns a text that would become an element if the page took it for HTML.
func markup(name string) string { return "<img src=x class=injected>" + name }

func checkStaysText(t *testing.T, ctx context.Context, selector string, names ...string) {
	t.Helper()
	for _, name := range names {
		awaitText(t, ctx, selector, regexp.QuoteMeta(markup(name)))
	}
	if eval(t, ctx, chromedp.Evaluate[bool](`document.querySelector('.injected') !== null`)) {
		t.Errorf("markup in %q has become an element", names)
	}
}

// Markup stays text, hidden characters are spelled out, and long words stay within a phone.
func TestDLQDataStaysText(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("W", 600)
	s := startShop(t)
	dead := failedOrder(1, markup("reason")+" "+long)
	dead.Group = markup("group")
	dead.ClientID = markup("worker") + long
	dead.Source = &policy.Record{
		Key:     []byte(markup("key") + "\u202e321\u200b" + long),
		Value:   []byte(markup("value") + long),
		Headers: []policy.RecordHeader{{Key: markup("name") + long, Value: []byte(markup("header") + long)}},
	}
	undecodable := failedOrder(2, cardExpired)
	undecodable.Source.Value = []byte{0, 0, 0, 0, 99, 0xff}
	s.write(dead, undecodable)
	ctx := browser(t, s.serveBehindLogin(markup("user")).address)

	checkStaysText(t, ctx, "body", "reason", "group", "user")
	checkPhone(t, ctx, "markup-causes")
	search(t, ctx, markup("value"))
	checkStaysText(t, ctx, "#letters", "key", "value", "reason", "group")
	awaitText(t, ctx, "#letters .row-link", `key‹U\+202E›321‹U\+200B›W`)
	awaitText(t, ctx, "#screen .notice", `could not look into 1 value`)
	checkPhone(t, ctx, "markup-letters")

	click(t, ctx, "#letters", markup("key"))
	checkStaysText(t, ctx, ".letter-screen", "key", "value", "reason", "group", "worker", "name", "header")
	checkLacks(t, ctx, "body", "\u202e")
	click(t, ctx, ".title", "Discard")
	awaitText(t, ctx, "dialog", "This will discard 1 job")
	do(t, ctx, chromedp.SendKeys("#note", markup("note")+"\r"))
	awaitText(t, ctx, "dialog", "Discarded 1 job")
	checkStaysText(t, ctx, "dialog", "key", "user")
	checkStaysText(t, ctx, "#activity", "user")
	checkPhone(t, ctx, "markup-dialog")
	click(t, ctx, "dialog", "Close")
	checkStaysText(t, ctx, "#history", "note", "user")
	checkPhone(t, ctx, "markup-letter")

	until[bool](t, ctx, `!location.hash.includes('action=')`)
	visit(t, ctx, "#letter="+shopDLQ+"/0/1")
	awaitText(t, ctx, "#value", `schema 99 .* It cannot be decoded: .* 0000000063ff`)
	checkPhone(t, ctx, "undecodable")
}

// The secret of the link opens the page. It then is in no address, link or cookie, and another origin has no use of it.
func TestDLQSecret(t *testing.T) {
	t.Parallel()
	s := startShop(t)
	s.write(failedOrder(1, badPostcode))
	address, secret := withoutSecret(s.serve())

	ctx := browserForOutages(t, address)
	awaitText(t, ctx, "#notices", `^This page needs its secret`)
	checkLacks(t, ctx, "#screen", "postcode")
	checkPhone(t, ctx, "no-secret")
	visit(t, ctx, "#secret="+secret)
	click(t, ctx, "#causes", "postcode")
	awaitText(t, ctx, "#letters", "order-1")

	exposed := eval(t, ctx, chromedp.Evaluate[string](`[document.documentElement.outerHTML, document.cookie,
		...[...document.links].map(link => link.href), ...navigation.entries().map(entry => entry.url),
		...performance.getEntriesByType('resource').map(entry => entry.name)].join('\n')`))
	if strings.Contains(exposed, secret) {
		t.Errorf("the secret is in a link, a cookie or the history:\n%s", exposed)
	}

	website := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cookies := r.Cookies(); len(cookies) > 0 {
			t.Errorf("another port gets the cookies %v", cookies)
		}
		io.WriteString(w, "<!doctype html><title>Another website</title>")
	}))
	t.Cleanup(website.Close)
	other, _ := newTab(t, ctx, website.URL)
	got := eval(t, other, chromedp.Evaluate[[]string](fmt.Sprintf(`(async (address, secret) => {
		const post = (path, body, options) => fetch(address + path, {method: 'POST', body: JSON.stringify(body), ...options})
			.then(response => response.type, () => 'refused');
		const replay = {kind: 'replay', ids: [%q]};
		const withSecret = {headers: {'X-Ackproxy-Secret': secret}};
		return [
			'stored: ' + localStorage.length,
			await post('api/causes', {}, {credentials: 'include'}),
			await post('api/causes', {}, withSecret),
			await post('api/action/prepare', replay, withSecret),
			await post('api/action/prepare', replay, {mode: 'no-cors', credentials: 'include'}),
		];
	})(%q, %q)`, shopDLQ+"/0/0", address, secret), chromedp.EvalAwaitPromise))
	// A start needs the id that only the response to a prepare has.
	if want := []string{"stored: 0", "refused", "refused", "refused", "opaque"}; !slices.Equal(got, want) {
		t.Errorf("another origin gets %q, want %q", got, want)
	}
}
