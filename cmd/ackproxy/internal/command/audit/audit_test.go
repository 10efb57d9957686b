package audit

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

func TestMain(m *testing.M) {
	os.Setenv("GOGC", "100") // thousands of small commands in one process need not save memory
	clitest.Main(m, New)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func keyFiles(t *testing.T) (private, public string) {
	pub, key, _ := ed25519.GenerateKey(nil)
	file := func(typ string, der []byte) string {
		return clitest.ConfigFile(t, string(pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: der})))
	}
	return file("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))),
		file("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(pub)))
}

// run logs n deliveries. The caller closes the auditor.
func run(t *testing.T, sink audit.Sink, state, key string, n int64) *audit.Auditor {
	a := must(audit.New(audit.Config{
		Sinks:    []audit.Sink{sink},
		StateDir: state,
		Digest:   audit.Digest{Every: time.Hour, KeyFile: key},
	}))

	t.Cleanup(func() { a.Close(t.Context()) })
	for i := range n {
		a.Delivered(&policy.Delivery{
			Client:    &policy.Client{Conn: &policy.Conn{}},
			Group:     "billing",
			Partition: int32(i % 5),
			Acquired:  []policy.Acquisition{{First: i, Last: i, DeliveryCount: 1, Acquired: time.Now()}},
		})
		for (i%(n/5) == 0 || i == n-1) && a.Stats().Queued > 0 { // files rotate only between writes
			time.Sleep(time.Millisecond)
		}
	}

	return a
}

// awaitHead waits until the journal's head has the hashes of all lines up to last. A sink counts its lines as written
// before it stores those, and a copy from that moment would lack them.
func awaitHead(t *testing.T, state string, last uint64) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("the head to reach line ", last), func() bool {
		for _, path := range must(filepath.Glob(state + "/audit/*/head")) {
			line, hashes, _ := bytes.Cut(must(os.ReadFile(path)), []byte("\n"))
			var head struct {
				First   uint64 `json:"first_seq"`
				Stopped bool
			}
			if json.Unmarshal(line, &head) == nil && !head.Stopped &&
				head.First+uint64(len(hashes)/sha256.Size) == last+1 {
				return true
			}
		}

		return false
	})
}

// threeRuns returns the files of a rotated log. The second run has crashed.
func threeRuns(t *testing.T, key, compress string, n int64) []string {
	before, after := t.TempDir(), t.TempDir()
	sink := func(dir, compress string) audit.Sink {
		return audit.Sink{
			Type:   audit.File,
			Path:   dir + "/audit.jsonl",
			Rotate: &audit.Rotate{MaxBytes: n * 500, Compress: compress},
		}
	}

	run(t, sink(before, "none"), before, key, n).Close(t.Context())
	crashing := run(t, sink(before, "none"), before, key, n)
	awaitHead(t, before, crashing.Stats().HeadSeq)
	must(0, os.CopyFS(after, os.DirFS(before)))
	crashing.Close(t.Context())
	run(t, sink(after, compress), after, key, n).Close(t.Context())

	files := must(filepath.Glob(after + "/audit.jsonl*"))
	if len(files) < 3 {
		t.Fatalf("rotated files: got %v, want at least 3", files)
	}
	return append(files[1:], files[0])
}

func expect(t *testing.T, status int, text string, args ...string) {
	t.Helper()
	if r := clitest.RunWithStdin("", append([]string{"audit", "verify"}, args...)...); r.Status != status ||
		!strings.Contains(r.Out+r.Err, text) {
		t.Errorf("status %d, want %d and %q:\n%s%s", r.Status, status, text, r.Out, r.Err)
	}
}

func TestIntactLog(t *testing.T) {
	t.Parallel()
	key, public := keyFiles(t)
	_, other := keyFiles(t)
	files := threeRuns(t, key, "zstd", 1200)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	expect(t, 0, "ok: 3609 of 3609 lines are verified by digests and signatures",
		append(files, files[0], "--strict", "--key", other, "--key", public)...)
	expect(t, 0, "not checked: use --key", files...)
	expect(t, 1, "none of the given keys", append(files, "--key", other)...)
	expect(t, 2, "no Ed25519 public key", append(files, "--key", key)...)
	expect(t, 1, "without a signature", append(threeRuns(t, "", "gzip", 10), "--key", public)...)
}

// Each line of the log is edited in each way.
func TestEveryEditIsFound(t *testing.T) {
	t.Parallel()
	files := threeRuns(t, "", "none", 10)
	for f, file := range files {
		lines := slices.Collect(strings.Lines(string(must(os.ReadFile(file)))))
		for i, line := range lines {
			edit := func(with ...string) {
				os.WriteFile(file, []byte(strings.Join(slices.Concat(lines[:i], with, lines[i+1:]), "")), 0o600)
			}
			place := func(n int) string { return fmt.Sprintf("the first bad place is %s:%d ", file, n) }

			changed := strings.Replace(line, `"version":""`, `"version":"x"`, 1)
			for shortHash(changed) == shortHash(line) { // then only the range of the digest would be named
				changed = strings.Replace(changed, `"version":"x`, `"version":"xx`, 1)
			}

			edit(changed)
			expect(t, 1, place(i+1), files...)
			edit(line, changed)
			expect(t, 1, place(i+2), files...)
			edit(line, line)
			expect(t, 1, place(i+2), files...)

			// this looks like expiry, or like a crash
			if edit(); f == 0 && i == 0 || f == len(files)-1 && i == len(lines)-1 {
				expect(t, 1, "removed", append(files, "--strict")...)
			} else {
				expect(t, 1, "is missing", files...)
			}
			edit(line)
		}
	}

	expect(t, 1, "missing", files[0], files[len(files)-1])
	expect(t, 0, " lines are verified", files[1:]...)
}

func shortHash(line string) [2]byte {
	sum := sha256.Sum256([]byte(strings.TrimSpace(line)))
	return [2]byte(sum[:])
}

func TestLogWithoutDigests(t *testing.T) {
	t.Parallel()
	old := clitest.Path("policy/audit/testdata/golden.jsonl")
	_, public := keyFiles(t)
	expect(t, 0, "is without digests", old)
	expect(t, 1, "without digests", old, "--key", public)
	expect(t, 1, "no audit events", public)
}

func TestTopic(t *testing.T) {
	t.Parallel()
	broker, state := clitest.Cluster(t), t.TempDir()
	key, public := keyFiles(t)
	for range 2 {
		sink := audit.Sink{
			Type:         audit.Kafka,
			Topic:        "audit",
			Cluster:      &audit.Cluster{Bootstrap: []string{broker}},
			FlushTimeout: clitest.Timeout,
		}
		must(0, run(t, sink, state, key, 1100).Close(t.Context()))
	}

	from := "--from=kafka://" + broker + "/audit"
	expect(t, 0, "ok: 2206 of 2206", from, "--key", public, "--strict")
	client := must(kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics("audit")))
	defer client.Close()

	line := string(client.PollRecords(t.Context(), 1).Records()[0].Value)
	put := func(text string) {
		must(client.ProduceSync(t.Context(), &kgo.Record{Topic: "audit", Value: []byte(text)}).First())
	}
	put(line)
	put("hello")
	expect(t, 0, "not audit events: 1", from)
	put(strings.Replace(line, `"version":""`, `"version":"x"`, 1))
	expect(t, 1, `"kind":"conflict"`, from, "-o", "json")
	expect(t, 1, "does not exist", from+"2")

	for _, wrong := range []string{"", "kafka://" + broker, broker + "/audit", "kafka://me:secret@" + broker + "/audit",
		"kafka://" + broker + "/a b"} {
		expect(t, 2, "write kafka://HOST:PORT/TOPIC", "--from="+wrong)
	}
}
