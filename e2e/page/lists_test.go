package page

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// pointAt lets the pointer rest on an element.
func pointAt(t *testing.T, ctx context.Context, selector string) {
	t.Helper()
	at := eval(t, ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(`{
		const node = document.querySelector(%q);
		node.scrollIntoView({ block: 'center' });
		const box = node.getBoundingClientRect();
		[box.x + 5, box.y + 5];
	}`, selector)))
	do(t, ctx, chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, at[0], at[1]))
	until[bool](t, ctx, fmt.Sprintf(`document.querySelector(%q).matches(':hover')`, selector))
}

func TestHeldRows(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncident(t, "billing", "mail")
	in.work("billing", 2, reject)
	in.work("mail", 2, reject)
	ctx := browserForOutages(t, in.address()+"?group=billing")
	awaitText(t, ctx, "#failed-rows", "billing-jobs/0/1")
	run(t, ctx, `document.querySelector('#groups li[title^=mail] button').click()`)
	awaitText(t, ctx, "#failed-rows", "mail-jobs/0/1")

	t.Run("no row moves under the pointer", func(t *testing.T) {
		pointAt(t, ctx, "#failed-rows")
		// The panels above change their height, which would move the list away from the pointer.
		run(t, ctx, `{
			const list = document.querySelector('#failed-rows');
			list.matches = selector => selector.includes(':hover') || Element.prototype.matches.call(list, selector);
		}`)
		in.work("mail", 1, reject)
		awaitText(t, ctx, "#failed-remark", "Newer records appear")
		checkLacks(t, ctx, "#failed-rows", "mail-jobs/0/2")
	})
	t.Run("after Back", func(t *testing.T) {
		run(t, ctx, `history.back()`)
		awaitText(t, ctx, "#failed-rows", "^billing-jobs/0/1")
		checkLacks(t, ctx, "#failed-rows", "mail")
	})
	t.Run("after a restart", func(t *testing.T) {
		must(t, in.proxy.Kill())
		in.restartWithoutJournal()
		awaitText(t, ctx, "#failed-remark", "^None")
		delete(in.workers, "billing")
		in.work("billing", 1, reject)
		awaitText(t, ctx, "#failed-rows", "^billing-jobs/0/2")
	})
}

func TestGroupsThatArePausedOrHaveLostAMember(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	const long = "order-fulfilment-service-prod"
	in := startIncident(t, "billing", "mail", long)
	in.work("billing", 3, accept)
	in.work(long, 3, accept)
	in.produce("mail", 1)
	departed := in.join("mail", "departed-7")
	in.settleBy(departed, 1, reject)
	departed.member.Epoch = -1 // closes the share session
	_, err := departed.conn.Ask(departed.member.Acknowledge())
	must(t, err)
	in.addRule("  - {name: hold, match: {group: billing, type: fetch}, do: {pause: true}, until: 2099-01-05T12:00:00Z}\n")
	in.addRule("  - {name: trial, match: {group: " + long + ", type: fetch}, do: {pause: true}, dry_run: true}\n")
	in.awaitStatus(`"name":"trial"`, func() {})
	ctx := browser(t, in.address()+"?group=billing")

	t.Run("a pause without a fetch", func(t *testing.T) {
		awaitText(t, ctx, rowOf("billing"), `^billing paused until 2099-01-05 17:45:00$`)
		awaitText(t, ctx, "#attention-title", "^The group is paused until")
		checkLacks(t, ctx, rowOf(long), "paused")
	})
	t.Run("a name is whole if there is room", func(t *testing.T) {
		awaitText(t, ctx, rowOf(long), "^"+long+" ")
		run(t, ctx, fmt.Sprintf(`document.querySelector(%q).click()`, rowOf(long)+" button"))
		awaitText(t, ctx, "#group-title", "^"+long+"$")
		photograph(t, ctx, "paused", "header")
		checkFit(t, ctx, "whole-name")
	})
	t.Run("the search finds a member that has left", func(t *testing.T) {
		submit(t, ctx, "departed-7")
		awaitText(t, ctx, "#group-title", "^mail$")
		awaitText(t, ctx, "#failed-rows", "departed-7")
		checkLacks(t, ctx, "#member-rows", "departed-7")
		submit(t, ctx, "departed-8")
		awaitText(t, ctx, "#found", "^No group, topic, member")
	})
}

// The page reads only the latest events, so it may lack the one that announced the rules.
func TestRulesOfOtherGroupsWithoutTheirEvent(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "mail")
	in.work("mail", 1, accept)
	in.addRule("  - {name: hold-mail, match: {group: mail, type: fetch}, do: {pause: true}}\n")
	in.awaitStatus(`"name":"hold-mail"`, func() {})
	in.deleteAuditEventsThrough("hold-mail")
	in.work("billing", 3, accept)

	ctx := browser(t, in.startLive()+"?group=billing")
	awaitText(t, ctx, "#rules", "^No rules for this group")
	submit(t, ctx, "mail")
	awaitText(t, ctx, "#rules", "hold-mail")
}

// deleteAuditEventsThrough deletes the audit topic's events up to the one that announces a rule.
func (in *incident) deleteAuditEventsThrough(rule string) {
	ctx, cancel := context.WithTimeout(in.t.Context(), patience)
	defer cancel()
	reader, err := kgo.NewClient(kgo.SeedBrokers(in.cluster.ListenAddrs()...), kgo.ConsumeTopics("ackproxy.audit"),
		kgo.MetadataMinAge(100*time.Millisecond))
	must(in.t, err)
	defer reader.Close()

	var through kadm.Offsets
	for len(through) == 0 {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if strings.Contains(string(r.Value), `"kind":"rules"`) && strings.Contains(string(r.Value), rule) {
				through.AddOffset(r.Topic, r.Partition, r.Offset+1, -1)
			}
		})
		must(in.t, ctx.Err())
	}
	deleted, err := kadm.NewClient(reader).DeleteRecords(ctx, through)
	must(in.t, err)
	must(in.t, deleted.Error())
}
