//go:build unix

package examples

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/plugin"
)

// faultyPolicy raises an exception, then returns a wrong type, and then returns None after a SIGTERM.
const faultyPolicy = `
import datetime, os, signal, ackproxy_plugin
steps = iter([lambda: 1 / 0, lambda: "text", lambda: os.kill(os.getpid(), signal.SIGTERM), lambda: None])
class Faulty:
    def decide(self, request):
        return next(steps)()
ackproxy_plugin.serve(lambda config: Faulty(), name="faulty", budget=datetime.timedelta(seconds=2))
`

// TestPythonPackage installs plugins/python by its path, and runs policies with it.
func TestPythonPackage(t *testing.T) {
	spec, target := plugin.Python(t), t.TempDir()
	venv, err := kafka.Venv(t.Context(), "plugin-python/requirements.txt")
	if err == nil {
		err = kafka.Run(t.Context(), venv+"/bin/python", "-m", "pip", "install", "--no-deps", "--target", target, "../plugins/python")
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(target + "/ackproxy_plugin/py.typed"); err != nil {
		t.Error(err)
	}
	t.Setenv("PYTHONPATH", target+":"+os.Getenv("PYTHONPATH"))
	example, err := os.ReadFile("plugin-python-sdk/retry.py")
	if err != nil {
		t.Fatal(err)
	}
	spec.Files, spec.Args = nil, []string{"-c", string(example)}
	tryExample(t, spec)

	spec.Args = []string{"-c", faultyPolicy}
	p := start(t, spec)
	if budget := p.Traits().Budget; budget != 2*time.Second {
		t.Errorf("the budget is %v", budget)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, want := range []string{"ZeroDivisionError", "TypeError", "", ""} {
		if _, err := p.Decide(ctx, request()); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v instead of %q", err, want)
		}
	}
}
