package topology

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// A full disk does not prevent a start. The proxy keeps the nodes that it knows.
func TestStateDiskFull(t *testing.T) {
	replaceFile = func(path string, _ []byte) error {
		return &os.PathError{Op: "open", Path: path, Err: syscall.ENOSPC}
	}
	defer func() { replaceFile = files.Replace }()

	dir, log := t.TempDir(), new(logBuffer)
	known := `{"version":1,"nodes":{"7":"kafka-7.example:9092"}}`
	os.WriteFile(filepath.Join(dir, "nodes.json"), []byte(known), 0o600)

	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: dir, Log: zerolog.New(log)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	if s.Route(7) == nil || !strings.Contains(log.String(), "disk of state.dir is full") {
		t.Errorf("listeners: got %+v, want one for node 7 and the full disk logged\n%s", s.Listeners(), log)
	}
	if left, _ := os.ReadFile(filepath.Join(dir, "nodes.json")); string(left) != known {
		t.Errorf("state file: got %q, want %q", left, known)
	}
}

// If the state directory disappears and cannot be created again, the proxy logs it and continues to rewrite answers.
func TestStateLost(t *testing.T) {
	t.Parallel()
	log := new(logBuffer)
	dir := t.TempDir()

	s, err := openTopology(Config{
		Bootstrap: "127.0.0.1:0",
		StateDir:  filepath.Join(dir, "state"),
		Log:       zerolog.New(log),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	os.RemoveAll(filepath.Join(dir, "state"))
	os.WriteFile(filepath.Join(dir, "state"), nil, 0o600)
	for range 3 {
		if _, port, ok := s.learnAndMapAddress(4, "kafka-4.example", 9092); !ok || port != s.Route(4).Advertised.Port {
			t.Error("the node is not mapped")
		}
	}

	s.stop()
	if n := strings.Count(log.String(), "cannot write the state file"); n != 1 {
		t.Errorf("log messages about the state file: got %d, want 1: %s", n, log)
	}
}

func TestTornStateDoesNotPreventAStart(t *testing.T) {
	t.Parallel()
	const whole = `{"version":1,"nodes":{"7":"kafka-7.example:9092"}}`
	zeros := strings.Repeat("\x00", 20)
	for _, text := range []string{"", "{", whole[:30], zeros, whole[:30] + zeros, whole + zeros} {
		file := filepath.Join(t.TempDir(), "nodes.json")
		os.WriteFile(file, []byte(text), 0o600)
		log := new(logBuffer)
		s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: filepath.Dir(file), Log: zerolog.New(log)})
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		s.stop()
		if _, err := s.nodes.readStateFile(); err != nil || !strings.Contains(log.String(), "power cut") {
			t.Errorf("%q: got error %v, want a rewritten file and the power cut logged\n%s", text, err, log)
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

	n.learnAddress(7, "kafka-7.example:9092")
	replace := func(text string) func() { return func() { os.WriteFile(n.file, []byte(text), 0o600) } }
	for _, step := range []struct {
		change         func()
		finding, after string
	}{
		{func() { n.saveStateFile() }, "", "kafka-7"},
		{func() { os.RemoveAll(dir) }, "removed or damaged", "kafka-7"},
		{replace("\x00\x00"), "removed or damaged", "kafka-7"},
		{func() { os.RemoveAll(dir); os.WriteFile(dir, nil, 0o600) }, "cannot write", ""},
		{func() { os.Remove(dir) }, "can be written again", "kafka-7"},
		{replace(`{"version":1,"upstream":["other:9092"]}`), "its own state.dir", "other:9092"},
		{func() { replace(`{"version":2}`)(); n.saveStateFile() }, "newer ackproxy", `{"version":2}`},
	} {
		step.change()
		finding, _ := n.repairStateFile()
		text, _ := os.ReadFile(n.file)
		if !strings.Contains(finding, step.finding) || step.finding == "" && finding != "" ||
			!strings.Contains(string(text), step.after) {
			t.Errorf("found %q instead of %q, and the file has %q", finding, step.finding, text)
		}
	}
}

// If the disk is slow to save the state file, no response waits for it, and many new brokers cause only a few writes.
func TestStateDiskHangs(t *testing.T) {
	const brokers = 300
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	written := make(chan struct{})
	var writes atomic.Int64
	replaceFile = func(path string, content []byte) error {
		writes.Add(1)
		<-written
		return files.Replace(path, content)
	}
	defer func() { replaceFile = files.Replace }()

	for id := range int32(brokers) {
		if _, _, ok := s.learnAndMapAddress(id, fmt.Sprint("kafka-", id, ".example"), 9092); !ok {
			t.Errorf("node %d is not mapped", id)
		}
	}

	close(written)
	s.stop()
	text, err := os.ReadFile(s.nodes.file)
	if err != nil || strings.Count(string(text), ".example:9092") != brokers || writes.Load() > 3 {
		t.Errorf("got state %q and error %v after %d writes, want all brokers after at most 3", text, err, writes.Load())
	}
}
