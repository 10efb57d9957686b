package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestUserEnvironmentIsHidden(t *testing.T) {
	if os.Getenv("TEST_PRINT_ENVIRONMENT") != "" {
		fmt.Println(os.Environ())
		return
	}

	variables := []string{"ACKPROXY_UPSTREAM_BOOTSTRAP=mine", "KAFKA_BOOTSTRAP_SERVERS=mine", "AWS_PROFILE=mine",
		"KUBECONFIG=mine"}
	for isolated, want := range map[string]int{"": 0, "1": len(variables)} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append([]string{"TEST_PRINT_ENVIRONMENT=1", isolatedVariable + "=" + isolated}, variables...)
		out, err := child.CombinedOutput()
		if got := strings.Count(string(out), "=mine"); err != nil || got != want {
			t.Errorf("with %s=%q, a test sees %d of the variables (%v), want %d:\n%s",
				isolatedVariable, isolated, got, err, want, out)
		}
	}
}
