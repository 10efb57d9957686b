package proxy

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestTornStateDoesNotPreventAStart(t *testing.T) {
	t.Parallel()
	const whole = `{"version":1,"nodes":{"7":"kafka-7.example:9092"}}`
	zeros := strings.Repeat("\x00", 20)
	for _, text := range []string{"", "{", whole[:30], zeros, whole[:30] + zeros, whole + zeros} {
		file := filepath.Join(t.TempDir(), "nodes.json")
		os.WriteFile(file, []byte(text), 0o600)
		log := new(heard)
		s, err := New(Config{Bootstrap: "127.0.0.1:0", StateDir: filepath.Dir(file), Log: zerolog.New(log)})
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		s.Shutdown(context.Background())
		if _, err := s.nodes.read(); err != nil || !strings.Contains(log.String(), "power cut") {
			t.Errorf("%q: %v\n%s", text, err, log)
		}
	}
}

func TestStateIsMended(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	n, err := loadNodes(&Config{StateDir: dir, Upstream: []string{"kafka:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	n.learn(7, "kafka-7.example:9092")
	replace := func(text string) func() { return func() { os.WriteFile(n.file, []byte(text), 0o600) } }
	for _, step := range []struct {
		change         func()
		finding, after string
	}{
		{func() { n.save() }, "", "kafka-7"},
		{func() { os.RemoveAll(dir) }, "removed or damaged", "kafka-7"},
		{replace("\x00\x00"), "removed or damaged", "kafka-7"},
		{func() { os.RemoveAll(dir); os.WriteFile(dir, nil, 0o600) }, "cannot write", ""},
		{func() { os.Remove(dir) }, "can be written again", "kafka-7"},
		{replace(`{"version":1,"upstream":["other:9092"]}`), "its own state.dir", "other:9092"},
		{func() { replace(`{"version":2}`)(); n.save() }, "newer ackproxy", `{"version":2}`},
	} {
		step.change()
		finding, _ := n.mend()
		text, _ := os.ReadFile(n.file)
		if !strings.Contains(finding, step.finding) || step.finding == "" && finding != "" || !strings.Contains(string(text), step.after) {
			t.Errorf("found %q instead of %q, and the file has %q", finding, step.finding, text)
		}
	}
}

func TestRunningProxyWatchesItsState(t *testing.T) {
	t.Parallel()
	upstream, _ := namedCluster(t, "a", false, 1)
	s, log := probed(t, Config{StateDir: t.TempDir()}, upstream)
	testkit.Eventually(t, "the file to be written again", func() bool {
		os.Remove(s.nodes.file) // repeated, because a save of new brokers may come in between
		return strings.Contains(log.String(), "is written again")
	})
}
