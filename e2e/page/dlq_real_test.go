//go:build logins

package page

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// Real share consumers reject Avro jobs behind a real proxy. With exactly the operator role, the page is enough to get
// them done, by its link and behind oauth2-proxy and Keycloak.
func TestDLQOnRealServers(t *testing.T) {
	servers := startRealServers(t, "link,team,host,viewer")

	t.Run("link", func(t *testing.T) {
		s := servers.openShop(t, "link")
		s.grantOperatorRole()
		s.getJobsDone(browser(t, s.serveLink()), `\S+`)
	})

	t.Run("only Read", func(t *testing.T) {
		s := servers.openShop(t, "viewer")
		s.grantOperatorRole("Read")
		ctx := browserForOutages(t, s.serveLink())
		s.openOrder(ctx)

		click(t, ctx, ".title", "Replay")
		click(t, ctx, "dialog", "Replay 1 job")
		awaitText(t, ctx, "dialog", "The Kafka user of this page lacks a permission")
		photograph(t, ctx, "real-viewer", "header")
		click(t, ctx, "dialog", "Close")
		s.checkNumbers(ctx, redrive.RecordCounts{Open: 9})
	})

	login := startRealLogin(t)
	t.Run("chart", func(t *testing.T) {
		s := servers.openShop(t, "team")
		s.grantOperatorRole()
		login.runChart(s)
		checkStrangersGetNoData(t, login)

		ctx := login.logIn(t, supportUser)
		checkOwnNameIsIgnored(t, ctx)
		s.getJobsDone(ctx, regexp.QuoteMeta(supportUser))

		must(t, login.EndSessions(t.Context()))
		awaitText(t, ctx, "body", "Your login has expired")
		photograph(t, ctx, "real-expired", "header")
		click(t, ctx, "body", "Log in again")
		submitLogin(t, ctx, supportUser)
		awaitText(t, ctx, ".totals", "9 Closed")
	})

	t.Run("host", func(t *testing.T) {
		s := servers.openShop(t, "host")
		s.grantOperatorRole()
		login.runManualOnHost(s)
		ctx := login.logIn(t, supportUser)
		checkOwnNameIsIgnored(t, ctx)
		s.checkNumbers(ctx, redrive.RecordCounts{Open: 9})
	})
}

// openOrder finds the order 48213 by its customer.
func (s *realShop) openOrder(ctx context.Context) {
	t := s.t
	s.checkNumbers(ctx, redrive.RecordCounts{Open: 9})
	search(t, ctx, "cus_1004")
	awaitText(t, ctx, "#letters", "order-48213")
	checkLacks(t, ctx, "#letters", "order-48212")
	click(t, ctx, "#letters", "order-48213")
	awaitText(t, ctx, "#value", fmt.Sprintf(`"id": "cus_1004".*"postcode": "0115", "ledger_entry": %d.*Refund`, ledgerEntry))
}

// getJobsDone corrects one order, replays the payments, and discards the other orders. user is a pattern.
func (s *realShop) getJobsDone(ctx context.Context, user string) {
	t := s.t
	s.openOrder(ctx)
	click(t, ctx, ".title", "Edit and replay")
	retype(t, ctx, "0115", "10115")
	click(t, ctx, ".editor", "Review")
	confirm(t, ctx, "Replay 1 job", "Replayed 1 job")
	accepted := []string{fmt.Sprint("order-48213 10115 ", ledgerEntry)}
	if got := s.awaitAccepted(1); !slices.Equal(got, accepted) {
		t.Errorf("the worker has accepted %q, want %q", got, accepted)
	}
	awaitText(t, ctx, "#history", "Edited and replayed by "+user+".*The group is done with the job")
	photograph(t, ctx, "real-done-"+s.user, "header")
	s.checkNumbers(ctx, redrive.RecordCounts{Open: 8, Replayed: 1})
	photograph(t, ctx, "real-causes-"+s.user, "header")

	s.repairBilling()
	clickInCause(t, ctx, s.name("billing"), "Replay")
	confirm(t, ctx, "Replay 5 jobs", "Replayed 5 jobs")
	s.awaitAccepted(6)
	s.checkNumbers(ctx, redrive.RecordCounts{Open: 3, Replayed: 6})

	clickInCause(t, ctx, s.name("shipping"), "Discard")
	awaitText(t, ctx, "dialog", "This will discard 3 jobs")
	do(t, ctx, chromedp.SendKeys("#note", "The customers have cancelled."))
	confirm(t, ctx, "Discard 3 jobs", "Discarded 3 jobs")
	s.checkNumbers(ctx, redrive.RecordCounts{Replayed: 6, Discarded: 3})
	awaitText(t, ctx, "#screen", "Nothing needs your attention")

	if got := s.awaitAccepted(6); len(slices.Compact(slices.Clone(got))) != 6 || len(got) != 6 {
		t.Errorf("the workers have accepted %q, want six jobs, each once", got)
	}
}

func clickInCause(t *testing.T, ctx context.Context, group, label string) {
	t.Helper()
	row := until[int](t, ctx, fmt.Sprintf(
		`[...document.querySelectorAll('#causes tbody tr')].findIndex(row => row.textContent.includes(%q)) + 1`, group))
	click(t, ctx, fmt.Sprintf("#causes tbody tr:nth-child(%d)", row), label)
}

func checkOwnNameIsIgnored(t *testing.T, ctx context.Context) {
	t.Helper()
	const ask = `fetch('api/causes', {method: 'POST', body: '{}', headers: {'X-Forwarded-Email': 'admin@example.com'}})
		.then(response => response.text())`
	answer := eval(t, ctx, chromedp.Evaluate[string](ask, chromedp.EvalAwaitPromise))
	if !strings.Contains(answer, `"user":"`+supportUser+`"`) {
		t.Errorf("a request with another name gets %s, want the user %s", answer, supportUser)
	}
}

func checkStrangersGetNoData(t *testing.T, login *realLogin) {
	t.Helper()
	for _, address := range []string{login.pageAddress, login.proxyAddress} {
		request, err := http.NewRequest(http.MethodPost, "http://"+address+"/api/letters", strings.NewReader("{}"))
		must(t, err)
		request.Header.Set("X-Forwarded-Email", supportUser)
		response, err := withoutRedirects.Do(request)
		must(t, err)
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		must(t, err)
		if response.StatusCode != http.StatusUnauthorized || strings.Contains(string(body), "order-") {
			t.Errorf("%s answers a name without a login with %s: %s; want 401 and no data", address, response.Status, body)
		}
	}

	for _, user := range []string{otherGroup, otherDomain} {
		t.Run(user, func(t *testing.T) { awaitText(t, login.logIn(t, user), "body", "403 Forbidden") })
	}
}
