package page

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	selectedGroup = `document.querySelector('#group-title').textContent`
	listedGroups  = `[...document.querySelectorAll('#groups [data-f=name]')].map(e => e.textContent)`
)

// onFirstScreen returns the text of an element, and fails unless all of the element is in the viewport.
func onFirstScreen(t *testing.T, ctx context.Context, selector string) string {
	t.Helper()
	got := eval(t, ctx, chromedp.Evaluate[struct {
		Text        string
		Top, Bottom float64
		Inside      bool
	}](fmt.Sprintf(`{
		const e = document.querySelector(%q), { top = 0, bottom = 0, right = 0 } = e?.getBoundingClientRect() ?? {};
		({ text: e?.innerText ?? '', top, bottom, inside: bottom > top && top >= 0 && bottom <= innerHeight && right <= innerWidth });
	}`, selector)))
	if !got.Inside {
		t.Errorf("%s reaches from %.0f to %.0f, want it on the first screen", selector, got.Top, got.Bottom)
	}
	return strings.Join(strings.Fields(got.Text), " ")
}

// checkFirstScreen checks that the first screen answers for a group, and that no panel shows another.
func checkFirstScreen(t *testing.T, ctx context.Context, group, rules string, letters int) {
	t.Helper()
	do(t, ctx, chromedp.Evaluate[chromedp.Void](`scrollTo(0, 0)`))
	for selector, want := range map[string]string{
		"#group-title": group, "#notes": "redelivered", "#series": "Records per", "#rules": rules,
		"#lag": "Lag", "#dead-letters": fmt.Sprintf("New dead letters %d since", letters),
	} {
		if got := onFirstScreen(t, ctx, selector); !strings.Contains(got, want) {
			t.Errorf("%s says %q, want %q in it", selector, got, want)
		}
	}
	shown := eval(t, ctx, chromedp.Evaluate[[]string](`[...document.querySelectorAll('#notes > li, #rows tr, #member-rows tr')].map(e => e.item.group)`))
	if shown = slices.Compact(shown); !slices.Equal(shown, []string{group}) {
		t.Errorf("findings, partitions and members are of %q, want only %s", shown, group)
	}
}

// awaitGroup waits until the slowest panel, that of the record, shows a group.
func awaitGroup(t *testing.T, ctx context.Context, group string) {
	t.Helper()
	until[bool](t, ctx, fmt.Sprintf(`document.querySelector('#story .command code')?.textContent.includes(%q)`,
		"--group "+group+" "))
}

// resize waits for two frames, because the charts are redrawn only after the browser has reported their new size.
func resize(t *testing.T, ctx context.Context, width, height int64) {
	t.Helper()
	do(t, ctx, chromedp.EmulateViewport(width, height))
	eval(t, ctx, chromedp.Evaluate[bool](`new Promise(done => requestAnimationFrame(() => requestAnimationFrame(() => done(true))))`, chromedp.EvalAwaitPromise))
}

func checkFit(t *testing.T, ctx context.Context, name string) {
	t.Helper()
	for _, width := range []int64{400, 1000, 1440} {
		resize(t, ctx, width, 900)
		for _, e := range eval(t, ctx, chromedp.Evaluate[[]string](overflowing)) {
			t.Errorf("%d wide, this does not fit: %s", width, e)
		}
		if *screenshots != "" {
			must(t, os.WriteFile(filepath.Join(*screenshots, fmt.Sprint(name, "-", width, ".png")), eval(t, ctx, chromedp.FullScreenshot(100)), 0o644))
		}
	}
}

// cutText lists the lines of text that begin on the first screen, and that its edge or a part of the page cuts.
const cutText = `{
	const cut = [], texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT), range = new Range();
	while (texts.nextNode()) {
		const parent = texts.currentNode.parentElement;
		if (!parent.checkVisibility() || parent.closest('.unseen')) continue;
		range.selectNodeContents(texts.currentNode);
		const frames = [new DOMRect(0, 0, innerWidth, innerHeight)];
		for (let e = parent; e; e = e.parentElement) if (e.matches('svg') || getComputedStyle(e).overflow !== 'visible' && !e.closest('svg')) frames.push(e.getBoundingClientRect());
		const isCut = line => line.top < innerHeight && frames.some(f => line.bottom > f.bottom + 1 || line.right > f.right + 1 || line.left < f.left - 1);
		if ([...range.getClientRects()].some(isCut)) cut.push(texts.currentNode.textContent);
	}
	cut;
}`

func checkNothingIsCut(t *testing.T, ctx context.Context, name string) {
	t.Helper()
	for _, size := range [][2]int64{{1280, 720}, {1440, 900}} {
		resize(t, ctx, size[0], size[1])
		do(t, ctx, chromedp.Evaluate[chromedp.Void](`scrollTo(0, 0)`))
		if cut := eval(t, ctx, chromedp.Evaluate[[]string](cutText)); len(cut) > 0 {
			t.Errorf("at %v, these texts are cut off, want none: %q", size, cut)
		}
		if *screenshots != "" {
			must(t, os.WriteFile(filepath.Join(*screenshots, fmt.Sprint(name, "-first-", size[0], ".png")), eval(t, ctx, chromedp.CaptureScreenshot()), 0o644))
		}
	}
}

func TestTwentyFiveGroups(t *testing.T) {
	testenv.Needs(t, "Chromium")
	in := startIncident(t, slices.Concat(calmGroups, troubledGroups)...)
	for _, group := range calmGroups {
		in.work(group, 5, accept)
	}
	in.troubleAll()
	in.pause("payouts", "database-down")
	ctx := browser(t, in.address())
	until[bool](t, ctx, listedGroups+`.length === 25 && document.querySelector('#groups li[title^=payouts]').textContent.includes('paused')`)
	if got := onFirstScreen(t, ctx, "#groups li[title^=payouts] small"); got == "paused" {
		t.Errorf("the paused group has only %q, want its trouble, too", got)
	}
	checkNothingIsCut(t, ctx, "many-groups")
	do(t, ctx, chromedp.Click("nav .more"))
	until[bool](t, ctx, `document.querySelector('#groups li:last-child').checkVisibility()`)

	do(t, ctx, chromedp.Evaluate[chromedp.Void](`navigator.clipboard.writeText = async text => { window.copied = text; }; null`), chromedp.Click("#limits summary"), chromedp.Click("#limits button"))
	if got, want := until[string](t, ctx, `window.copied`), "ackproxy rules remove database-down --admin "+in.proxy.Admin; got != want {
		t.Errorf("the button has copied %q, want %q", got, want)
	}
}

// At 1440 by 900, the web UI shows the findings, timeline, rules, lag and dead letters of one group, and keeps it
// selected.
func TestTenGroupsInTrouble(t *testing.T) {
	testenv.Needs(t, "Chromium")
	in := startIncident(t, append([]string{healthyGroup}, troubledGroups...)...)
	in.troubleAll()
	in.pause("payouts", "database-down")
	in.awaitLogged(`"kind":"limited"`)
	ctx := browser(t, in.address())
	until[bool](t, ctx, `!!document.querySelector('#story .command code') && !!document.querySelector('#series-rows *')`)

	const rulesOfPayouts = "until the rule is removed. Details and how to remove it Rules for other groups:"
	t.Run("first screen", func(t *testing.T) {
		checkFirstScreen(t, ctx, "payouts", rulesOfPayouts, 10)
		if got, want := onFirstScreen(t, ctx, "#limits"), "Rule database-down has paused group payouts"; !strings.Contains(got, want) {
			t.Errorf("the limits are %q, want %q", got, want)
		}
		var listed []string
		for i := range troubledGroups {
			listed = append(listed, onFirstScreen(t, ctx, fmt.Sprintf("#groups li:nth-child(%d) [data-f=name]", i+1)))
		}
		if !slices.Equal(slices.Sorted(slices.Values(listed)), slices.Sorted(slices.Values(troubledGroups))) {
			t.Errorf("the list begins with %q, want %q in any order", listed, troubledGroups)
		}
	})
	t.Run("fits", func(t *testing.T) { checkFit(t, ctx, "ten-groups") })
	if t.Failed() {
		return // the other parts would wait in vain
	}
	t.Run("the selection stays", func(t *testing.T) {
		in.crash("mail", 30)
		in.pause("mail", "smtp-down")
		until[bool](t, ctx, listedGroups+`[0] === 'mail'`)
		checkFirstScreen(t, ctx, "payouts", rulesOfPayouts, 10)
	})
	t.Run("select another", func(t *testing.T) {
		do(t, ctx, chromedp.Click(`#groups li[title^=labels] button`))
		awaitGroup(t, ctx, "labels")
		checkFirstScreen(t, ctx, "labels", "No rules for this group", 4)
		if got := eval(t, ctx, chromedp.Evaluate[string](`document.querySelector('#limits').textContent`)); got != "" {
			t.Errorf("the limits of labels are %q, want none", got)
		}
	})
	t.Run("search for a healthy group", func(t *testing.T) {
		do(t, ctx, chromedp.SendKeys("#filter", "analy\r"))
		awaitGroup(t, ctx, healthyGroup)
		if got, want := onFirstScreen(t, ctx, "#dead-letters"), "New dead letters 0 since"; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	t.Run("freeze", func(t *testing.T) {
		for _, want := range []string{"Freeze display", "Unfreeze display", "Freeze display"} {
			if got := onFirstScreen(t, ctx, "#freeze"); got != want {
				t.Errorf("the button says %q, want %q", got, want)
			}
			do(t, ctx, chromedp.Click("#freeze"))
		}
		until[bool](t, ctx, `document.querySelector('#link').textContent.startsWith('Frozen at')`)
	})
	t.Run("axe with nothing in flight", func(t *testing.T) {
		until[bool](t, ctx, `document.querySelector('#blocker').textContent.includes('Nothing is in flight')`)
		axe(t, ctx)
	})
	t.Run("a group without findings says what is not known", func(t *testing.T) {
		const all, noLag = `checks: { accounted: 'ok', succeeds: 'ok', keeps_up: 'ok' }, lag: 0`,
			`checks: { accounted: 'ok', succeeds: 'ok', keeps_up: 'not_checked' }, reasons: { keeps_up: 'Add --upstream.' }`
		for summary, want := range map[string]string{
			all:                                   `^No findings\|$`,
			all + `, begins_late: true, since: 1`: `^No findings since \d.*\|This page has data only since \d.*ackproxy report`,
			noLag + `, last_delivery: 99_000`:     `^No findings, but some checks have no result\|Add --upstream`,
			noLag + `, last_delivery: 1`:          `^No delivery since \d.*idle or stuck\|Add --upstream`,
		} {
			script := `import('/summary.js').then(m => m.titleWithoutNotes({` + summary + `}, 100_000) + '|' + m.notCovered({` + summary + `}, false))`
			if got := eval(t, ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise)); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("for %s, the page says %q, want a match for %s", summary, got, want)
			}
		}
	})
	t.Run("a problem that has ended hides no ongoing problem", func(t *testing.T) {
		for _, c := range []struct{ solved, also, want string }{
			{"true", "['repeated']", "ended|ended: outlier member"},
			{"false", "['lost']", "ongoing|lost records"},
		} {
			script := fmt.Sprintf(`import('/groups.js').then(({ showGroups }) => {
				showGroups({ total: 1, matching: 1, rows: [{ group: 'g', state: 'ongoing', limit: 'paused', solved: %s }] },
					[{ group: 'g', kind: 'limited', also: %s, underlying: { kind: 'outlier', ongoing: false }, timeline: { accepted: [], failed: [] } }], 'g');
				const row = document.querySelector('#groups li');
				return row.className + '|' + row.querySelector('[data-f=state]').textContent;
			})`, c.solved, c.also)
			if got := eval(t, ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise)); got != c.want {
				t.Errorf("the row has %q, want %q", got, c.want)
			}
		}
	})
	t.Run("only an active pause comes before a loss", func(t *testing.T) {
		const script = `Promise.all([import('/panels.js'), import('/groups.js')]).then(([{ notes }, { showGroups }]) => {
			notes([{ kind: 'limited', reason: 'easing', text: 'ended', until: 1 }, { kind: 'limited', reason: 'easing', text: 'slow' },
				{ kind: 'failing', text: 'fails' }, { kind: 'lost', text: 'loss', until: 1 }, { kind: 'limited',
					text: 'pause', limit_id: 1 },
				{ kind: 'deliveries_limited', text: 'other words', pauses: true, limit_id: 1 }], 2, 0, {}, {});
			showGroups({ total: 2, matching: 2, rows: [{ group: 'a', limit: 'paused', paused: true, lost: true },
				{ group: 'b', limit: 'capped', lost: true }] }, [], 'a');
			return [...document.querySelectorAll('#notes [data-f=plain], #groups small span')].map(node => node.textContent).filter(Boolean).join();
		})`
		const want = "paused,lost records,lost records,capped,pause,loss,fails,slow"
		if got := eval(t, ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise)); got != want {
			t.Errorf("the groups and the notes are %q, want %q", got, want)
		}
	})
	t.Run("what only a fleet knows", func(t *testing.T) {
		do(t, ctx, chromedp.EmulateViewport(1440, 900))
		// The display is frozen, so no message replaces these values.
		eval(t, ctx, chromedp.Evaluate[bool](`Promise.all([import('/summary.js'), import('/rules.js')]).then(([{ showSummary }, { showRules }]) => {
			showSummary({ group: 'g', lag: 1200, topics_without_lag: 1, oldest_waiting_ms: 90_000, dead_letters: 3, incomplete: true }, { rows: [] });
			showRules({ lists: [{ where: 'proxy "pod-a"' }, { where: 'proxy "pod-b"', omitted: 2 }],
				unknown: ['Not known for pod-c.'] }, []);
			return true;
		})`, chromedp.EvalAwaitPromise))
		for selector, want := range map[string]string{
			"#lag":          "Lag 1,200 not known for 1 topic; the oldest record has waited at least 1 min 30 s",
			"#dead-letters": "New dead letters at least 3",
			"#rules": "Active rules Not known for pod-c. No rules on proxy pod-a. " +
				"Rules on proxy pod-b (each applies only to the groups that it matches): " +
				"Rules whose names the proxy did not report: 2.",
		} {
			if got := onFirstScreen(t, ctx, selector); got != want {
				t.Errorf("%s says %q, want %q", selector, got, want)
			}
		}
	})
}

// The first group of a blank page is selected, and its name stays text.
func TestHostileGroupName(t *testing.T) {
	testenv.Needs(t, "Chromium")
	group := "<img src=x>" + strings.Repeat("W", 200)
	in := startIncident(t, group)
	ctx := browser(t, in.address())
	until[bool](t, ctx, `document.querySelector('#blank').checkVisibility()`)
	in.crash(group, 3)
	until[bool](t, ctx, selectedGroup+`.startsWith('<img') && document.querySelector('#notes').textContent.includes('redelivered')`)
	const label = "<img src=x> taken out"
	shown := eval(t, ctx, chromedp.Evaluate[string](fmt.Sprintf(`import('/chart.js').then(({ showChart }) => {
		showChart({ columns: [new Date(1e12).toISOString()], step_ms: 10_000, until: new Date(1e12 + 5000).toISOString(), chart: { bands: [{ label: %q, from: 1e12 }] } });
		document.querySelector('#charts').dispatchEvent(new KeyboardEvent('keydown', { key: 'ArrowLeft' }));
		return document.querySelector('#work-chart .label').textContent + '|' + document.querySelector('#chart-values').lastChild.textContent;
	})`, label), chromedp.EvalAwaitPromise))
	if shown != label+"|"+label {
		t.Errorf("a band and its column show %q, want the text %q in both", shown, label)
	}
	if n := eval(t, ctx, chromedp.Evaluate[int](`document.images.length`)); n > 0 {
		t.Errorf("the page has %d images, want the name as text", n)
	}
	for _, selector := range []string{"#notes > li", "#series", "#rules", "#lag", "#dead-letters"} {
		onFirstScreen(t, ctx, selector)
	}
	checkFit(t, ctx, "hostile")
}

func TestLabelIsInsideOrBesideItsBand(t *testing.T) {
	testenv.Needs(t, "Chromium")
	in := startIncident(t, healthyGroup)
	ctx := browser(t, in.address())
	in.work(healthyGroup, 1, accept)
	awaitGroup(t, ctx, healthyGroup)

	// Bands of each length and place in a chart of 100 s.
	crossing := eval(t, ctx, chromedp.Evaluate[string](`import('/chart.js').then(({ showChart }) => {
		const at = seconds => 1e12 + 1000 * seconds, crossing = [];
		const columns = Array.from({ length: 10 }, (_, i) => new Date(at(10 * i)).toISOString());
		for (let from = 0; from < 100; from += 5) {
			for (let to = from + 5; to <= 100; to += 5) {
				const bands = [{ label: 'Removed', from: at(from), to: at(to), limit: true }];
				showChart({ columns, step_ms: 10_000, until: new Date(at(100)).toISOString(), chart: { bands } });
				const [band, label] = ['.band', '.label'].map(kind => document.querySelector('#work-chart ' + kind).getBBox());
				const crosses = edge => label.x < edge && edge < label.x + label.width;
				if (crosses(band.x) || crosses(band.x + band.width)) crossing.push(from + '-' + to);
			}
		}
		return crossing.join(' ');
	})`, chromedp.EvalAwaitPromise))
	if crossing != "" {
		t.Errorf("the label crosses an edge of the bands %s, want it inside or beside its band", crossing)
	}
}
