package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestFilesSince(t *testing.T) {
	t.Parallel()
	log := func(pod string, from, to int64) string {
		l := new(logtest.Log)
		for i := from; i < to; i++ {
			l.Member(pod).Deliver(float64(i), i, i, 1).Ack(float64(i)+0.5, "accept")
		}
		return l.String()
	}

	old, older, recent := log("a", 1500, 3000), log("b", 0, 1500), log("c", 5000, 5003)
	lastOld := old[len(old)-500:]
	for name, files := range map[string]map[string]string{
		"a restart":   {"log": older + old + recent},
		"joined logs": {"log": old + recent + older + log("d", 6000, 6001)},
		"rotated": {
			"log":                              recent,
			"log-2026-01-15T09-25-00.000-size": older,
			"log-2026-01-15T09-50-00.000-size": old,
		},
	} {
		dir := t.TempDir()
		for file, text := range files {
			os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600)
		}

		names, _ := filepath.Glob(dir + "/log*")
		src := FilesSince(names, nil, logtest.Time(4000), func(text string) {
			t.Errorf("unexpected warning: %s", text)
		})
		defer src.Close()

		var got strings.Builder
		err := Each(src, func(b Batch) error {
			got.Write(b.Lines)
			return nil
		})
		if err != nil || !strings.Contains(got.String(), recent) || !strings.Contains(got.String(), lastOld) ||
			got.Len() > len(old)+len(older)-sampleStep {
			t.Errorf("%s: got the error %v and %d bytes, want the recent lines and the last old one, with older data skipped",
				name, err, got.Len())
		}
	}
}
