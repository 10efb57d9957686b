package audit

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

// The run with addresses shows that the test looks in the right places.
func TestOmitAddresses(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	host, _, _ := strings.Cut(testConn().Client, ":")
	for _, cfg := range []Config{
		{StateDir: t.TempDir()},
		{StateDir: t.TempDir(), OmitAddresses: true},
		{OmitAddresses: true},
	} {
		cfg.Requests = true
		onDisk := false
		lines, _ := logged(t, cfg, func(a *Auditor) {
			d := policy.Delivery{
				Client:   &policy.Client{Conn: testConn()},
				Group:    "g",
				Acquired: []policy.Acquisition{{DeliveryCount: 1, Acquired: noon}},
			}

			a.Delivered(&d)
			a.Lapsed(&policy.Lapse{Delivery: d})
			o := accept(t, 1)
			a.Deciding(o)
			a.Intend(o)
			filepath.WalkDir(cfg.StateDir, func(path string, _ fs.DirEntry, _ error) error {
				content, _ := os.ReadFile(path)
				onDisk = onDisk || strings.Contains(string(content), host)
				return nil
			})

			a.Observe(o)
			for i := range 6000 {
				a.Counted(fetchCount(fmt.Sprint(i), 30, false))
			}
		})

		text := strings.Join(lines, "\n")
		for _, kind := range []string{"share.ack", "share.acquire", "share.lease_lapsed", "share.requests",
			"suppressed"} {
			if !strings.Contains(text, `"`+kind+`"`) {
				t.Errorf("the log has no %s event", kind)
			}
		}

		if inLog := strings.Contains(text, host); inLog == cfg.OmitAddresses || onDisk == cfg.OmitAddresses {
			t.Errorf("OmitAddresses=%v: address in the log %v, in the journal %v; want it in both unless omitted",
				cfg.OmitAddresses, inLog, onDisk)
		}
	}
}
