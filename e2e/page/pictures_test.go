//go:build pictures

package page

import (
	"os"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// TestPictures takes the pictures of the manual from the demo.
func TestPictures(t *testing.T) {
	program, err := gateway.PlainProgram()
	must(t, err)
	one, fleet := demo(t, program), demo(t, program, "--proxies", "3")
	for _, picture := range []struct {
		name, address, scheme string
		height                int64
	}{
		{"live", one, "light", 900}, {"live-dark", one, "dark", 900}, {"fleet", fleet, "light", 1400},
	} {
		t.Run(picture.name, func(t *testing.T) {
			ctx := browser(t, picture.address)
			do(t, ctx, chromedp.EmulateViewport(1440, picture.height))
			_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: picture.scheme}}})
			must(t, err)
			const ready = `document.querySelectorAll('#series-columns > *').length >= 7 && document.querySelector('#triage-rows tr') !== null`
			_, err = chromedp.Run(ctx, chromedp.Poll[bool](ready, chromedp.WithPollingTimeout(5*time.Minute), chromedp.WithPollingInterval(time.Second)))
			must(t, err)
			do(t, ctx, chromedp.Click("#notes button"))
			until[bool](t, ctx, `document.querySelectorAll('#story li').length > 2`)
			must(t, os.WriteFile("../../docs/"+picture.name+".png", eval(t, ctx, chromedp.CaptureScreenshot()), 0o644))
		})
	}
}
