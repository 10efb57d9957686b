package page

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// patience limits how long a test waits for something.
const patience = time.Minute

// demo runs "ackproxy demo" and returns the address that it prints first.
func demo(t *testing.T, program string, args ...string) string {
	t.Helper()
	in, out := io.Pipe()
	p, err := kafka.Start(program, append([]string{"demo"}, args...), kafka.ProcessOptions{Output: out, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Kill() })
	go func() { out.CloseWithError(p.Wait(context.Background())) }()
	lines := bufio.NewReader(in)
	line, err := lines.ReadString('\n')
	if err != nil {
		t.Fatalf("%v after %q", err, line)
	}
	go io.Copy(io.Discard, lines)
	_, address, ok := strings.Cut(strings.TrimSpace(line), "Web UI: ")
	if !ok {
		t.Fatalf("no address: %q", line)
	}
	return address
}

// browser opens an address in a tab. Warnings and errors of the browser fail the test.
func browser(t *testing.T, address string) context.Context {
	t.Helper()
	return browserAllowing(t, address, func(string) bool { return false })
}

// browserForOutages is browser for a test in which requests fail.
func browserForOutages(t *testing.T, address string) context.Context {
	t.Helper()
	return browserAllowing(t, address, func(text string) bool { return strings.HasPrefix(text, "Failed to load resource") })
}

func browserAllowing(t *testing.T, address string, isExpected func(complaint string) bool) context.Context {
	t.Helper()
	testenv.Needs(t, "Chromium")
	if err := kafka.Need("chromium", "chromium"); err != nil {
		t.Fatal(err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1440, 900)); err != nil { // the first call starts the browser, which lives as long as its context
		t.Fatal(err)
	}
	complaints := chromedp.Console(ctx)
	go func() {
		for m, err := range complaints {
			if err != nil {
				return
			}
			if !isExpected(m.Text) {
				t.Errorf("the browser says %s: %s %s", m.Type, m.Text, m.URL)
			}
		}
	}()
	do(t, ctx, chromedp.Navigate(address))
	return ctx
}

func do(t *testing.T, ctx context.Context, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		t.Fatal(err)
	}
}

func eval[T any](t *testing.T, ctx context.Context, a chromedp.Action[T]) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	v, err := chromedp.Run(ctx, a)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// until waits until a JavaScript expression is true, and returns its value.
func until[T any](t *testing.T, ctx context.Context, expression string) T {
	t.Helper()
	return eval(t, ctx, chromedp.Poll[T](expression, chromedp.WithPollingTimeout(patience)))
}

// The web UI tells the same as ackproxy explain. The accessibility checker axe-core finds no problem, in light and
// dark, on desktops and phones.
func TestPage(t *testing.T) {
	testenv.Needs(t, "Chromium")
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	address := demo(t, program)
	ctx := browser(t, address)
	until[string](t, ctx, `document.querySelector('#story .where')?.textContent`)
	t.Run("story", func(t *testing.T) { story(t, ctx, program, address) })
	t.Run("few records", func(t *testing.T) {
		const first = `import('/window.js').then(({Grid}) => { const g = new Grid(); g.window = {id: '', start: 5, end: 9}; g.layout(700, 16); return g.view.top; })`
		if row := eval(t, ctx, chromedp.Evaluate[int64](first, chromedp.EvalAwaitPromise)); row != 0 {
			t.Errorf("the first line for the records 5 to 9 is %d, and its offsets do not exist", row)
		}
	})
	t.Run("the only group is selected", func(t *testing.T) {
		until[bool](t, ctx, selectedGroup+` === 'demo' && document.querySelector('#series-rows').textContent.includes('delivered')`)
		until[bool](t, ctx, `document.querySelector('#groups button').ariaCurrent === 'true' && document.querySelector('#rows .open') !== null`)
	})
	t.Run("axe", func(t *testing.T) { axe(t, ctx) })
	t.Run("command", func(t *testing.T) { command(t, ctx) })
}

// story selects a record, waits until the group is done with it, and compares the page with "ackproxy explain".
func story(t *testing.T, ctx context.Context, program, address string) {
	do(t, ctx, chromedp.SendKeys("#filter", "orders/0/3\r"))
	until[bool](t, ctx, `document.querySelector('#story .where')?.textContent === 'orders/0/3' && document.querySelector('#story .next')?.textContent.startsWith('Settled')`)
	explain := func(args ...string) string {
		args = append([]string{"explain", "orders/0/3", "--group", "demo", "--admin", strings.Trim(strings.TrimPrefix(address, "http:"), "/")}, args...)
		out, err := exec.CommandContext(t.Context(), program, args...).Output()
		if err != nil {
			t.Fatalf("ackproxy %q: %v", args, err)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}
	const raw = `document.querySelector('#story pre').textContent`
	shown := eval(t, ctx, chromedp.Evaluate[string](raw))
	for told := explain("-o", "json"); value(t, shown) != value(t, told); told = explain("-o", "json") { // the record has a new event
		t.Logf("the page has\n%s\nand explain\n%s", shown, told)
		shown = until[string](t, ctx, fmt.Sprintf(`%s !== %q && %[1]s`, raw, shown))
	}
	whole := eval(t, ctx, chromedp.Evaluate[int](`fetch(document.querySelector('#story details a').href).then(r => r.json()).then(s => s.events.length)`, chromedp.EvalAwaitPromise))
	if whole < 2 {
		t.Errorf("the download has %d events", whole)
	}
	said := eval(t, ctx, chromedp.Evaluate[[]string](`[...document.querySelectorAll('#story .state, #story li > p:not(.when, .to)')].map(p => p.textContent)`))
	if len(said) < 3 {
		t.Errorf("the page says too little: %q", said)
	}
	told := strings.ReplaceAll(explain(), `"`, "") // the page shows names as code instead
	for _, s := range said {
		if !strings.Contains(told, strings.Join(strings.Fields(s), " ")) {
			t.Errorf("the page says %q, and explain says\n%s", s, told)
		}
	}
}

// command checks that a shell reads the command below a story as one call of ackproxy, whatever a client calls its group.
func command(t *testing.T, ctx context.Context) {
	for group, want := range map[string]string{
		"billing": "--group|billing|", "a b": "--group|a b|", "x; echo no": "--group|x; echo no|", "$(echo no)": "--group|$(echo no)|",
		"it's `echo no`": "--group|it's `echo no`|", "x\x03\necho no\n": "",
	} {
		text := eval(t, ctx, chromedp.Evaluate[string](fmt.Sprintf(`import('/story.js').then(({ Story }) => {
			const node = document.createElement('div');
			new Story(node).show({ absence: 'too_old' }, { group: %q, topic: 'orders', partition: 0, offset: 3 });
			return node.querySelector('code').textContent;
		})`, group), chromedp.EvalAwaitPromise))
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `ackproxy() { printf '%s|' "$@"; }; `+text).CombinedOutput()
		got, _, _ := strings.Cut(string(out), "--admin|")
		if err != nil || got != "explain|orders/0/3|"+want {
			t.Errorf("group %q: a shell reads %q as %q, %v", group, text, out, err)
		}
	}
}

// value normalises the JSON of a story, so that equal values have equal text. The page does not load the events.
func value(t *testing.T, text string) string {
	t.Helper()
	var v map[string]any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	delete(v, "events")
	b, _ := json.Marshal(v)
	return string(b)
}

// setScheme makes the browser prefer "light" or "dark".
func setScheme(t *testing.T, ctx context.Context, scheme string) {
	t.Helper()
	_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	must(t, err)
}

// axe looks for accessibility problems in light and dark mode, on a desktop and on a phone.
func axe(t *testing.T, ctx context.Context) {
	text, err := Axe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	do(t, ctx, chromedp.Evaluate[chromedp.Void](text))
	for _, scheme := range []string{"light", "dark"} {
		for _, width := range []int64{1440, 400} {
			resize(t, ctx, width, 900)
			setScheme(t, ctx, scheme)
			// A preload copies imported style sheets into the page, which its content security policy refuses.
			found := eval(t, ctx, chromedp.Evaluate[[]string](
				`axe.run({preload: false}).then(r => r.violations.flatMap(v => v.nodes.map(n => v.id + ' ' + n.html + ' ' + n.failureSummary)))`, chromedp.EvalAwaitPromise))
			for _, f := range found {
				t.Errorf("%s, %d wide: %s", scheme, width, f)
			}
			if wide := eval(t, ctx, chromedp.Evaluate[int64](`document.documentElement.scrollWidth`)); wide > width {
				t.Errorf("the page is %d wide where there is room for %d", wide, width)
			}
		}
	}
}
