package clitest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

// PluginArg makes the test binary run as a plugin.
const PluginArg = "serve-as-plugin"

// testPlugin is a plugin that releases rejected records of "orders", observes, and sends clients to the host "edge".
type testPlugin struct {
	Host    string // instead of "edge"
	Fail    bool
	Tells   bool // return the request as an error
	Helpers int  // number of child processes
	Reads   bool // print each record, and change nothing
	Crashes bool // panic when the broker has applied a Reject, or a lock has expired
	Wants   sdk.Interests

	WritesDeadLetters bool // only declared

	Withholds bool // withhold each acknowledgement
	// Edit, with the offsets of each acknowledgement, is returned instead of a Release.
	Edit *policy.Edit
}

// ServePlugin runs the test binary as a plugin.
func ServePlugin() {
	sdk.Serve(func(config []byte) (policy.Policy, error) {
		p := testPlugin{}
		if err := json.Unmarshal(config, &p); err != nil {
			return nil, err
		}
		for range p.Helpers {
			if err := exec.Command("sleep", "1000").Start(); err != nil {
				return nil, err
			}
		}
		return p, nil
	})
}

func (testPlugin) Name() string { return "gives" }

func (p testPlugin) Traits() policy.Traits {
	return policy.Traits{Budget: Timeout, Records: true, WritesDeadLetters: p.WritesDeadLetters}
}

func (p testPlugin) Interests() sdk.Interests { return p.Wants }

func (testPlugin) Delivered(d *policy.Delivery) { fmt.Println("delivered", d.Topic) }

func (p testPlugin) Lapsed(l *policy.Lapse) {
	if l.Why != policy.LockExpired {
		return
	}
	if p.Crashes {
		panic("no pager")
	}
	fmt.Printf("expired %s at %d of %d\n", l.Topic, l.Acquired[0].DeliveryCount, l.DeliveryLimit.Count)
}

func (p testPlugin) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		if p.Crashes && ack.Type == policy.Reject {
			panic("no webhook")
		}
	}
}

func (p testPlugin) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	if p.Fail {
		return v, errors.New("not in the mood")
	}
	if p.Tells {
		seen := fmt.Sprintf("%s, %s, %s, %s", r.ClientID, r.Principal.Name, r.GroupID, r.Partitions[0].Topic)
		for _, a := range r.Partitions[0].Acquired {
			seen += fmt.Sprint(", delivery ", a.DeliveryCount)
		}
		return v, errors.New(seen)
	}

	if p.Withholds || p.Edit != nil {
		for ack := range r.Acks() {
			edit := ack.Withhold(0, "")
			if p.Edit != nil {
				edit.Action = p.Edit.Action
				edit.Type = p.Edit.Type
				edit.ErrorCode = p.Edit.ErrorCode
				edit.Reason = p.Edit.Reason
			}
			v.Edits = append(v.Edits, edit)
		}
		return v, nil
	}

	if p.Reads {
		for ack := range r.Acks() {
			record, err := r.Records.Record(ack.TopicID, ack.Partition, ack.Offset)
			if err != nil {
				return v, err
			}
			fmt.Printf("read %s=%s\n", record.Key, record.Value)
		}
		return v, nil
	}

	for _, q := range r.Partitions {
		for _, x := range q.Ranges {
			if x.Type == policy.Reject {
				v.Edits = append(v.Edits, policy.Edit{
					TopicID:   q.TopicID,
					Partition: q.Index,
					First:     x.First,
					Last:      x.Last,
					Type:      policy.Release,
				})
			}
		}
	}

	return v, nil
}

func (p testPlugin) Endpoints(_ context.Context, c *policy.Client, _ []policy.Node) (policy.Table, error) {
	if p.Tells {
		return policy.Table{Host: c.ClientID + "." + strings.TrimPrefix(c.Principal.Name, "User:")}, nil
	}
	return policy.Table{Host: cmp.Or(p.Host, "edge")}, nil
}

// PluginFile returns a copy of the test binary with safe permissions, and its checksum.
func PluginFile(t *testing.T) (path, sum string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	content, err := os.ReadFile(self)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	path = filepath.Join(dir, "plugin")
	testkit.WriteProgram(t, path, content)

	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	s := sha256.Sum256(content)
	return path, hex.EncodeToString(s[:])
}

// PolicyLine returns an entry of policies for a plugin.
func PolicyLine(name, path, sum, more string) string {
	return fmt.Sprintf("  - {name: %s, plugin: {path: %s, sha256: %q, args: [%s]}%s}\n",
		name, path, sum, PluginArg, more)
}
