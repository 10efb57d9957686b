package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestPurge checks what only a real broker shows: when deleted dead letters leave its disk.
func TestPurge(t *testing.T) {
	shape := oneBroker
	shape.Properties = "log.retention.check.interval.ms=200"
	dlqCases(t, sharedCluster(t, shape), map[string]func(*dlqFixture){"erase": eraseCustomer, "empty": purgeLastLetter})
}

// isOnDisk reports whether a file of the dead-letter topic has a text.
func (f *dlqFixture) isOnDisk(text string) bool {
	files, err := filepath.Glob(filepath.Join(f.cluster.Dir, "*", "data", f.dlq+"-0", "*"))
	f.must(err)
	for _, file := range files {
		if content, _ := os.ReadFile(file); bytes.Contains(content, []byte(text)) { // the broker may just have removed it
			return true
		}
	}
	return false
}

func (f *dlqFixture) awaitRemovalFromDisk(text string) {
	f.Helper()
	testkit.Within(f.T, time.Minute, text+" to leave the disk", func() bool { return !f.isOnDisk(text) })
}

func eraseCustomer(f *dlqFixture) {
	f.create(f.dlq, "file.delete.delay.ms=0")
	f.start("")
	f.produce(kgo.KeyStringRecord("alice", "alice's address"), kgo.KeyStringRecord("bob", "bob's address"))
	f.settle(f.join("g"), 2, policy.Reject)
	f.read(f.dlq, 2)

	at := " -c " + f.config + " --topic " + f.dlq
	f.command("dlq purge --filter key=alice"+at, 0, "No dead letter is to be deleted", "dlq discard")
	f.command("dlq discard --filter key=alice"+at, 0, "Discarded 1 dead letter")
	f.command("dlq purge --filter key=alice"+at, 2, "add --yes")
	f.Log(f.command("dlq purge --filter key=alice --yes"+at, 0, "Deleted 1 dead letter", "stay on the brokers' disks", "--rewrite"))
	if kept := f.read(f.dlq, 1)[0]; string(kept.Key) != "bob" {
		f.Fatalf("got the dead letter of %s, want bob's dead letter", kept.Key)
	}

	time.Sleep(2 * time.Second) // ten retention checks
	if !f.isOnDisk("alice's address") {
		f.Fatal("the bytes have left the disk, so the command's advice is not needed")
	}

	// A lower limit stands in for the days that the user would wait.
	_, err := f.cluster.Admin().AlterTopicConfigs(f.ctx, []kadm.AlterConfig{{Name: "segment.ms", Value: new("1000")}}, f.dlq)
	f.must(err)
	f.create(f.topic + "-barrier") // a broker applies changes in order
	f.Log(f.command("dlq purge --rewrite --yes"+at, 0, "and moved 1"))
	f.awaitRemovalFromDisk("alice's address")

	f.redrive("", 0)
	if replayed := f.read(f.topic, 3)[2]; string(replayed.Value) != "bob's address" {
		f.Errorf("got the copy %q, want bob's", replayed.Value)
	}
}

// purgeLastLetter has nothing to move, so only the placeholder makes the broker close its file.
func purgeLastLetter(f *dlqFixture) {
	f.create(f.dlq, "file.delete.delay.ms=0", "segment.ms=1000")
	f.start("")
	f.produce(kgo.StringRecord("carol's address"))
	f.settle(f.join("g"), 1, policy.Reject)
	written := f.read(f.dlq, 1)[0].Timestamp

	at := " -c " + f.config + " --topic " + f.dlq
	f.command("dlq discard --all"+at, 0)
	time.Sleep(time.Until(written.Add(2 * time.Second)))
	if !f.isOnDisk("carol's address") {
		f.Fatal("the dead letter is not on the disk before its purge")
	}

	f.command("dlq purge --yes"+at, 0, "The deleted bytes leave the brokers' disks")
	f.awaitRemovalFromDisk("carol's address")
	starts, err := f.cluster.Admin().ListStartOffsets(f.ctx, f.dlq)
	f.must(err)
	if start := starts[f.dlq][0].Offset; start != 2 {
		f.Errorf("the topic starts at offset %d, want 2: after the dead letter and the placeholder", start)
	}
}
