//go:build pictures

package page

import (
	"context"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// TestPictures takes the pictures of the manual: from the demo, from an incident with 25 groups, and from a day's dead letters.
func TestPictures(t *testing.T) {
	program, err := gateway.PlainProgram()
	must(t, err)
	installed := t.TempDir()
	must(t, os.Symlink(program, installed+"/ackproxy"))
	t.Setenv("PATH", installed+":"+os.Getenv("PATH"))
	var all sync.WaitGroup
	defer all.Wait()
	pictures := map[string]func(*testing.T){
		"live": pictureOfDemo, "fleet": pictureOfFleet, "live-groups": pictureOfIncident, "dead-letters": pictureOfDeadLetters,
	}
	for name, take := range pictures {
		all.Go(func() { t.Run(name, take) })
	}
}

// pictureOfDemo shows the bad member, its take-out and the recovery.
func pictureOfDemo(t *testing.T) {
	v, began := startTour(t), time.Now()
	ctx := browser(t, v.address)
	setScheme(t, ctx, "light")
	do(t, ctx, chromedp.EmulateViewport(1440, 760))
	time.Sleep(time.Until(began.Add(65 * time.Second)))
	v.fix()
	time.Sleep(time.Until(began.Add(125 * time.Second))) // later, the columns get wider
	savePicture(t, ctx, "live")

	setScheme(t, ctx, "dark")
	do(t, ctx, chromedp.EmulateViewport(1440, 720))
	run(t, ctx, `document.querySelector('#failed-rows button').click(); document.querySelector('#failed').scrollIntoView()`)
	time.Sleep(2 * time.Second) // until then, the story may be that of the record before
	until[bool](t, ctx, `document.querySelectorAll('#story li').length > 1`)
	savePicture(t, ctx, "live-dark")
}

func pictureOfFleet(t *testing.T) {
	ctx := browser(t, startTour(t, "--proxies", "3").address)
	setScheme(t, ctx, "light")
	do(t, ctx, chromedp.EmulateViewport(1440, 800))
	time.Sleep(90 * time.Second)
	savePicture(t, ctx, "fleet")
}

// pictureOfIncident lets the groups work for two minutes, so that the timeline has something to show.
func pictureOfIncident(t *testing.T) {
	in := startIncident(t, slices.Concat(calmGroups, troubledGroups)...)
	ctx := browser(t, in.address())
	setScheme(t, ctx, "light")
	peers := []*worker{in.join("payouts", "worker-2"), in.join("payouts", "worker-3")} // of the member that rejects
	const rounds = 12
	for round := range rounds {
		for _, peer := range peers {
			in.produce("payouts", 8)
			in.settleBy(peer, 8, accept)
		}
		for i, group := range calmGroups {
			in.work(group, 8+(round+i)%5, accept)
		}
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
	do(t, ctx, chromedp.Navigate(in.address())) // a reload would keep the group
	awaitGroup(t, ctx, "payouts")
	until[bool](t, ctx, `document.querySelector('#groups-title').textContent.includes('10 of 25 with findings')`)
	until[bool](t, ctx, `document.body.textContent.includes('has paused group')`)
	savePicture(t, ctx, "live-groups")
	do(t, ctx, chromedp.SendKeys("#filter", healthyGroup+"\r"))
	awaitGroup(t, ctx, healthyGroup)
	do(t, ctx, chromedp.EmulateViewport(1440, 560))
	time.Sleep(2 * time.Second)
	savePicture(t, ctx, "live-healthy")
}

func pictureOfDeadLetters(t *testing.T) {
	s := startShop(t)
	s.writeBadDay()
	ctx := browser(t, s.serveBehindLogin("support@example.com").address)
	setScheme(t, ctx, "light")
	awaitText(t, ctx, ".totals", `^212 Open`)
	resize(t, ctx, 1440, 520)
	savePicture(t, ctx, "dead-letters")
}

func savePicture(t *testing.T, ctx context.Context, name string) {
	must(t, os.WriteFile("../../docs/"+name+".png", eval(t, ctx, chromedp.CaptureScreenshot()), 0o644))
}
