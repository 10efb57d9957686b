//go:build machine

package machine

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func command(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// disk is a proxy whose audit file and state.dir are on a small file system of their own.
type disk struct {
	*gateway.Gateway
	image, mount string
}

func newDisk(t *testing.T, env ...string) *disk {
	dir := t.TempDir()
	d := &disk{image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "disk")}
	check(t, os.Mkdir(d.mount, 0o700))
	command(t, "mkfs.ext4", "-q", "-m", "0", "-b", "4096", d.image, "16M")
	d.attach(t)
	t.Cleanup(func() { command(t, "umount", d.mount) })
	for _, name := range []string{"state", "audit.jsonl"} {
		check(t, os.Symlink(filepath.Join(d.mount, name), filepath.Join(dir, name)))
	}
	check(t, os.Mkdir(filepath.Join(d.mount, "state"), 0o700))
	var err error
	d.Gateway, err = gateway.Start(t.Context(), gateway.Options{Upstream: testkit.Broker(t).ListenAddrs()[0], Brokers: 1, Dir: dir, Env: env})
	check(t, err)
	t.Cleanup(func() {
		if d.Running() {
			d.Kill()
		}
		if t.Failed() {
			t.Log(d.Logs(30))
		}
	})
	return d
}

func (d *disk) attach(t *testing.T) {
	command(t, "mount", "-o", "loop,errors=remount-ro", d.image, d.mount)
}

func (d *disk) verify(args ...string) (string, error) {
	program, _ := gateway.Program() // it has been built for the proxy
	out, err := exec.Command(program, append([]string{"audit", "verify", "--strict", d.Audit}, args...)...).CombinedOutput()
	return string(out), err
}

// acknowledge sends n acknowledgements on one connection, and waits for the answer to each.
func acknowledge(address string, n int) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(3 * time.Minute))
	for i := range int64(n) {
		request := &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: new("billing"), MemberID: new("m"), ShareSessionEpoch: 1}
		batch := kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: i, LastOffset: i, AcknowledgeTypes: []int8{1}}
		partition := kmsg.ShareAcknowledgeRequestTopicPartition{}
		partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, batch)
		request.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: [16]byte{1}, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition}}}
		if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
			return err
		}
		var size [4]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, c, int64(size[2])<<8|int64(size[3])); err != nil {
			return err
		}
	}
	return nil
}

func TestDiskFillsBetweenRuns(t *testing.T) {
	t.Parallel()
	d := newDisk(t)
	check(t, d.Stop())
	filler, err := os.Create(filepath.Join(d.mount, "filler"))
	check(t, err)
	for range 2 { // the sync frees what was reserved for delayed writes
		for err = nil; err == nil; {
			_, err = io.CopyN(filler, rand.Reader, 4096)
		}
		filler.Sync()
	}
	filler.Close()
	check(t, d.Restart(t.Context()))
	since := time.Now().Format(time.RFC3339Nano)
	check(t, acknowledge(d.Bootstrap(), 50))
	check(t, d.Stop())
	check(t, os.Remove(filler.Name()))
	check(t, d.Restart(t.Context()))
	check(t, d.Stop())

	out, err := d.verify("--since", since)
	t.Log(out)
	log, _ := os.ReadFile(d.Audit)
	lines := 0
	for line := range bytes.Lines(log) {
		if json.Valid(line) && bytes.Contains(line, []byte(`"type":"share.ack"`)) { // the last one may be torn
			lines++
		}
	}
	gap := regexp.MustCompile(fmt.Sprintf(`"kind":"gap".*"share.ack":%d\b`, 50-lines))
	if err == nil || !gap.Match(log) {
		t.Errorf("%d of 50 acknowledgements have a line, and no gap counts the rest:\n%s", lines, log)
	}
}

func TestAuditFileLeavesRoomOnlyForASpool(t *testing.T) {
	t.Parallel()
	const reserve = "reserved for the spool"
	for name, c := range map[string]struct{ policy, failure string }{
		"built-in":     {`{name: dlq, builtin: dlq}`, reserve},
		"stock plugin": {`{name: dlq, plugin: {stock: dlq}}`, reserve},
		"no spool":     {`{name: dlq, builtin: dlq, config: {on_failure: [withhold]}}`, "no space left"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t, "ACKPROXY_EXTRA_POLICY="+c.policy, "ACKPROXY_AUDIT_JOURNAL_MAX_BYTES=2MiB")
			available := func() int64 {
				var fs syscall.Statfs_t
				check(t, syscall.Statfs(d.mount, &fs))
				return int64(fs.Bavail) * int64(fs.Bsize)
			}
			command(t, "fallocate", "--length", fmt.Sprint(available()-4<<20), filepath.Join(d.mount, "filler"))

			testkit.Eventually(t, "the audit file fails", func() bool {
				check(t, acknowledge(d.Bootstrap(), 200))
				return strings.Contains(d.Logs(1000), "the audit log cannot be written")
			})
			hasRoom := available() > 1<<20
			if hasRoom != (c.failure == reserve) || !strings.Contains(d.Logs(1000), c.failure) {
				t.Errorf("got %d free bytes, want room only for a spool, and %q in the log", available(), c.failure)
			}
		})
	}
}

func TestDiskTurnsReadOnly(t *testing.T) {
	t.Parallel()
	d := newDisk(t)
	check(t, acknowledge(d.Bootstrap(), 5))
	check(t, d.Kill()) // a kill alone leaves no doubt
	check(t, d.Restart(t.Context()))
	check(t, d.Stop())
	if out, err := d.verify(); err != nil {
		t.Errorf("after a kill: %s", out)
	}

	check(t, d.Restart(t.Context()))
	command(t, "sync", "-f", d.mount)
	command(t, "mount", "-o", "remount,abort", d.mount)
	check(t, acknowledge(d.Bootstrap(), 50))
	check(t, d.Stop())
	if log := d.Logs(20); strings.Contains(log, "next start") || !strings.Contains(log, "no journal that can be written") {
		t.Error("the stop promises what it has not stored")
	}
	command(t, "umount", d.mount)
	d.attach(t)
	check(t, d.Restart(t.Context()))
	check(t, d.Stop())
	if out, err := d.verify(); err == nil || !strings.Contains(out, "without a trace") {
		t.Errorf("the end of the run is taken as known: %s", out)
	}
}

func TestDiskFreezes(t *testing.T) {
	t.Parallel()
	d := newDisk(t)
	livez := func() int {
		r, err := (&http.Client{Timeout: 20 * time.Second}).Get("http://" + d.Admin + "/livez")
		if err != nil {
			return 0
		}
		r.Body.Close()
		return r.StatusCode
	}
	check(t, acknowledge(d.Bootstrap(), 5))
	command(t, "fsfreeze", "--freeze", d.mount)
	thaw := sync.OnceFunc(func() { command(t, "fsfreeze", "--unfreeze", d.mount) })
	defer thaw()
	answered := make(chan error, 1)
	go func() { answered <- acknowledge(d.Bootstrap(), 5) }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	status := http.StatusOK
	for status == http.StatusOK && ctx.Err() == nil {
		time.Sleep(time.Second) // the pace of a probe
		status = livez()
	}
	t.Logf("status %d\n%s", status, d.Logs(4))
	if status == http.StatusOK || !strings.Contains(d.Logs(20), "cannot write to state.dir") {
		t.Error("/livez does not fail, or the log does not say why")
	}
	thaw()
	check(t, <-answered)
	testkit.Eventually(t, "/livez to be ok again", func() bool { return livez() == http.StatusOK })
}
