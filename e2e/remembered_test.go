package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestRememberedAddress: the bootstrap broker is down, and the broker at a saved address requires a login.
func TestRememberedAddress(t *testing.T) {
	c := sharedCluster(t, secured)
	cluster, err := c.Admin().BrokerMetadata(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for saved, serves := range map[string]bool{cluster.Cluster: true, "another": false} {
		down, state := testkit.UnusedAddress(t), dir(t)
		nodes := fmt.Appendf(nil, `{"version":1,"nodes":{"1":%q},"cluster_id":%q,"upstream":[%q]}`, c.Bootstrap(), saved, down)
		if err := os.WriteFile(filepath.Join(state, "nodes.json"), nodes, 0o600); err != nil {
			t.Fatal(err)
		}
		g := proxy(t, c, gateway.Options{Upstream: down, Args: []string{"--state", state}})
		conn, err := attack.Dial(g.Bootstrap(), alice)
		if err != nil {
			t.Fatal(err)
		}
		_, err = conn.Ask(&kmsg.ListGroupsRequest{Version: 4})
		conn.Close()
		if (err == nil) != serves {
			t.Errorf("saved for the cluster %s: %v", saved, err)
		}
	}
}

// TestUnreachableAdvertisedAddress: the broker advertises the address of a relay that does not run.
func TestUnreachableAdvertisedAddress(t *testing.T) {
	node := sharedCluster(t, oneBroker).Nodes[0]
	program, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "validate", "--online")
	cmd.Env = append(os.Environ(), "ACKPROXY_UPSTREAM_BOOTSTRAP="+node.RelayTarget())
	out, err := cmd.CombinedOutput()
	if _, failed := errors.AsType[*exec.ExitError](err); !failed || !strings.Contains(string(out), node.Relayed()+": not reachable") {
		t.Errorf("%v\n%s", err, out)
	}
}
