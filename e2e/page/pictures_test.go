//go:build pictures

package page

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// TestPictures takes the pictures of the manual: from the demo, and from an incident with ten groups.
func TestPictures(t *testing.T) {
	program, err := gateway.PlainProgram()
	must(t, err)
	one, fleet := demo(t, program), demo(t, program, "--proxies", "3")
	// A proxy remembers few lines, so its page must be open from the start to have a long timeline.
	pages := map[string]context.Context{"live": browser(t, one), "fleet": browser(t, fleet)}
	t.Run("live-groups", pictureOfIncident)
	for _, picture := range []struct {
		name, page, scheme string
		height             int64
		onlyRecords        bool
	}{
		{"live", "live", "light", 1200, false}, {"live-dark", "live", "dark", 640, true}, {"fleet", "fleet", "light", 840, false},
	} {
		t.Run(picture.name, func(t *testing.T) {
			ctx := pages[picture.page]
			do(t, ctx, chromedp.EmulateViewport(1440, picture.height))
			setScheme(t, ctx, picture.scheme)
			const ready = `document.querySelectorAll('#series-columns > *').length >= 7 && document.querySelector('#groups li:not(.calm)') !== null`
			_, err = chromedp.Run(ctx, chromedp.Poll[bool](ready, chromedp.WithPollingTimeout(5*time.Minute), chromedp.WithPollingInterval(time.Second)))
			must(t, err)
			do(t, ctx, chromedp.Evaluate[chromedp.Void](`document.querySelector('#notes button:enabled').click()`))
			time.Sleep(2 * time.Second) // until then, the story may be that of the record before
			until[bool](t, ctx, `document.querySelectorAll('#story li').length > 2`)
			if !picture.onlyRecords {
				do(t, ctx, chromedp.Evaluate[chromedp.Void](`scrollTo(0, 0)`))
			}
			savePicture(t, ctx, picture.name)
		})
	}
}

// pictureOfIncident lets the groups work for three minutes, so that the timeline has something to show.
func pictureOfIncident(t *testing.T) {
	in := startIncident(t, append([]string{healthyGroup}, troubledGroups...)...)
	ctx := browser(t, in.address())
	setScheme(t, ctx, "light")
	const rounds = 18
	for round := range rounds {
		in.work(healthyGroup, 10, accept)
		for i, group := range troubledGroups {
			in.work(group, 8+(round+i)%5, accept)
			if round > rounds-2-i {
				in.work(group, 1+i/3, reject)
				in.crash(group, 1+i/2)
			}
		}
		time.Sleep(10 * time.Second)
	}
	in.pause("payouts", "database-down")
	until[bool](t, ctx, listedGroups+`[0] === 'payouts'`)
	do(t, ctx, chromedp.Reload())
	awaitGroup(t, ctx, "payouts")
	until[bool](t, ctx, `document.querySelector('#groups-title').textContent.includes('10 of 11 in trouble')`)
	savePicture(t, ctx, "live-groups")
}

func savePicture(t *testing.T, ctx context.Context, name string) {
	must(t, os.WriteFile("../../docs/"+name+".png", eval(t, ctx, chromedp.CaptureScreenshot()), 0o644))
}
