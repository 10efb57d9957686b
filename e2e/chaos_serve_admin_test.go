package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// chaosServe starts "chaos serve" with a topic and a share group of one name, and returns its address for clients.
func chaosServe(t *testing.T, name, upstream string) string {
	t.Helper()
	program, err := gateway.Program()
	noError(t, err)
	cmd := exec.Command(program, "chaos", "serve", "--until-stdin-closes", "--topic", name, "--group", name, "--upstream="+upstream)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	noError(t, err)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		noError(t, cmd.Wait())
	})
	var ready struct{ Bootstrap string }
	noError(t, json.NewDecoder(out).Decode(&ready))
	return ready.Bootstrap
}

// TestChaosServeAdminCalls makes the admin calls of Java and librdkafka. With E2E_ALL_EXAMPLES, it also shows that real Kafka
// gives the answers that the clients expect.
func TestChaosServeAdminCalls(t *testing.T) {
	testenv.BeforeRelease(t, "Python and Java")
	testenv.Needs(t, "Python and Java")
	brokers := map[string]string{"embedded": ""}
	if os.Getenv("E2E_ALL_EXAMPLES") != "" {
		brokers["kafka"] = sharedCluster(t, oneBroker).Bootstrap()
	} else {
		t.Parallel()
	}
	jars, err := kafka.Jars(t.Context(), kafka.Versions[0])
	noError(t, err)
	venv, err := kafka.Venv(t.Context(), "clients/python/requirements.txt")
	noError(t, err)
	for client, command := range map[string][]string{
		"java":       {"java", "-XX:TieredStopAtLevel=1", "-cp", jars + "/*", "clients/admin/AdminCalls.java"},
		"librdkafka": {venv + "/bin/python", "clients/admin/admin_calls.py"},
	} {
		for broker, upstream := range brokers {
			t.Run(client+"-"+broker, func(t *testing.T) {
				name := "admin-calls-" + client
				args := append(command[1:], chaosServe(t, name, upstream), name)
				out, err := exec.CommandContext(t.Context(), command[0], args...).CombinedOutput()
				if err != nil || !strings.Contains(string(out), "ok delete") {
					t.Errorf("%v, want every call to be ok:\n%s", err, out)
				}
			})
		}
	}
}
