package dlq

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestSASL(t *testing.T) {
	t.Parallel()
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		t.Run(mechanism, func(t *testing.T) {
			r := newRig(t, kfake.EnableSASL(), kfake.Superuser(mechanism, "alice", "secret"),
				kfake.Superuser("PLAIN", "reader", "r"))
			password := filepath.Join(t.TempDir(), "password")
			if err := os.WriteFile(password, []byte("wrong\n"), 0o600); err != nil {
				t.Fatal(err)
			}

			cluster := r.address()
			cluster["sasl"] = map[string]any{"mechanism": mechanism, "username": "alice", "password_file": password}
			r.start(map[string]any{"cluster": cluster, "budget": "5s"})
			r.keep(2)
			testkit.Eventually(t, "the cluster has been tried", func() bool {
				return r.notices.has("dead letters cannot be written")
			})

			if v := r.decide(r.request(5, reject(0, 0))); len(v.Edits) > 0 || len(r.spool()) != 1 {
				t.Fatalf("verdict with a wrong password: got %+v, want no edits and 1 spooled dead letter", v)
			}
			if err := os.WriteFile(password, []byte("secret\n"), 0o600); err != nil { // the change needs no restart
				t.Fatal(err)
			}

			testkit.Eventually(t, "the spool is empty", func() bool { return len(r.spool()) == 0 })
			if v := r.decide(r.request(5, reject(1, 1))); !hasProduced(v, 1) {
				t.Errorf("verdict: got %+v, want 1 produced dead letter", v)
			}

			r.read = []kgo.Opt{kgo.SASL(plain.Auth{User: "reader", Pass: "r"}.AsMechanism())}
			r.distinct("dlq.orders", 2)
		})
	}
}
