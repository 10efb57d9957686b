package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testenv"
)

// TestChaosFindsCarelessConsumers runs "chaos test" on the Java and Python example consumers. The careful ones pass.
// For the careless ones it finds the records that they lose. The Go example has its test beside the command.
func TestChaosFindsCarelessConsumers(t *testing.T) {
	testenv.Needs(t, "Java and Python")
	ackproxy, err := gateway.Program()
	if err != nil {
		t.Fatal(err)
	}
	jars, err := kafka.Jars(t.Context(), kafka.Versions[0])
	if err != nil {
		t.Fatal(err)
	}
	python, err := client.Interpreter(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for name, consumer := range map[string][]string{
		"java":   {"java", "-cp", jars + "/*", "../examples/consumer-java/src/main/java/Consumer.java", "{bootstrap}"},
		"python": {python, "../examples/consumer-python/consumer.py", "{bootstrap}"},
	} {
		t.Run(name, func(t *testing.T) {
			try := func(args ...string) (string, error) {
				out, err := exec.Command(ackproxy, append([]string{"chaos", "test", "lost-replies", "--"}, append(consumer, args...)...)...).CombinedOutput()
				return string(out), err
			}
			if out, err := try(); err != nil {
				t.Errorf("the careful one: %v\n%s", err, out)
			}
			if out, err := try("careless"); err == nil || !strings.Contains(out, "FAILED  no record is lost") || !strings.Contains(out, "Policy chaos: rule ") {
				t.Errorf("the careless one: %v\n%s", err, out)
			}
		})
	}
}
