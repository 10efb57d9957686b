package main

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// pageKubectl runs the real "dlq ui". Its port-forward forwards nothing: it names the local port 4711.
var pageKubectl = strings.Replace(fakeKubectl, `case "$*" in`, `case "$*" in
  *context=noforward*port-forward*)
    echo 'error: error upgrading connection: pods "x" is forbidden: User "engineer" cannot' >&2; exit 1 ;;
  *port-forward*)
    [ ! -e unreachable ] || exit 1
    echo $$ > forward.pid; echo "Forwarding from 127.0.0.1:4711 -> ${!#}"; exec sleep 600 ;;
  *'dlq ui'*) echo $$ > exec.pid; in_pod "$@"; exit ;;`, 1)

// pageRun is "kubectl ackproxy dlq ui".
type pageRun struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdout *bufio.Scanner
	stderr strings.Builder
}

func startPageRun(t *testing.T, flags string) *pageRun {
	r := &pageRun{t: t, cmd: newPluginCmd(t, pageKubectl, "dlq ui "+flags)}
	r.cmd.Env = append(r.cmd.Env, "ACKPROXY_ADMIN_LISTEN=none",
		"ACKPROXY_UPSTREAM_BOOTSTRAP="+testkit.Broker(t).ListenAddrs()[0])
	r.cmd.Stderr = &r.stderr
	stdout, err := r.cmd.StdoutPipe()
	mustSucceed(t, err)
	r.stdout = bufio.NewScanner(stdout)

	mustSucceed(t, r.cmd.Start())
	t.Cleanup(func() { r.cmd.Process.Kill() })
	return r
}

// awaitSecret returns "" if the plugin ends without a link to the local port.
func (r *pageRun) awaitSecret() string {
	for r.stdout.Scan() {
		if secret, isLink := strings.CutPrefix(r.stdout.Text(), "  http://127.0.0.1:4711/#secret="); isLink {
			return secret
		}
	}
	return ""
}

func (r *pageRun) readFile(name string) string {
	text, err := os.ReadFile(filepath.Join(r.cmd.Dir, name))
	mustSucceed(r.t, err)
	return strings.TrimSpace(string(text))
}

func (r *pageRun) findProcess(pidFile string) *os.Process {
	pid, err := strconv.Atoi(r.readFile(pidFile))
	mustSucceed(r.t, err)
	process, err := os.FindProcess(pid)
	mustSucceed(r.t, err)
	return process
}

// cutForwarding ends kubectl port-forward, and lets no other one reach the pod.
func (r *pageRun) cutForwarding() error {
	mustSucceed(r.t, os.WriteFile(filepath.Join(r.cmd.Dir, "unreachable"), nil, 0o600))
	return r.findProcess("forward.pid").Kill()
}

func (r *pageRun) checkEnd(status int, message string) {
	r.t.Helper()
	err := r.cmd.Wait()
	if r.cmd.ProcessState.ExitCode() != status || !strings.Contains(r.stderr.String(), message) {
		r.t.Errorf("got %v and\n%s\nwant the exit code %d and %q", err, &r.stderr, status, message)
	}
	if calls := r.readFile("calls"); !strings.Contains(calls, "delete pod ackproxy-operator-") {
		r.t.Errorf("got the calls\n%s\nwant the deletion of the pod", calls)
	}
}

func askForCauses(address, secret string) (string, error) {
	request, err := http.NewRequest(http.MethodPost, "http://"+address+"/api/causes", strings.NewReader("{}"))
	if err != nil {
		return "", err
	}
	request.Header.Set("X-Ackproxy-Secret", secret)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// The link has the local port and the secret of the page in the pod. However the run ends, nothing is left running.
func TestKubectlPage(t *testing.T) {
	t.Parallel()
	forwardCall := regexp.MustCompile(`port-forward pod/ackproxy-operator-\w+ --address=127\.0\.0\.1 4711:(\d+)`)

	for name, c := range map[string]struct {
		end     func(*pageRun) error
		status  int
		message string
	}{
		"Ctrl-C":            {func(r *pageRun) error { return r.cmd.Process.Signal(os.Interrupt) }, 130, ""},
		"lost port-forward": {(*pageRun).cutForwarding, 125, "run the command again"},
		"lost exec":         {func(r *pageRun) error { return r.findProcess("exec.pid").Kill() }, 130, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := startPageRun(t, "--context prod --listen localhost:4711")
			secret := r.awaitSecret()
			calls := r.readFile("calls")
			port := forwardCall.FindStringSubmatch(calls)
			if secret == "" || port == nil || strings.Contains(calls, secret) || !strings.Contains(calls, "--listen 127.0.0.1:0") {
				t.Fatalf("got the secret %q and the calls\n%s\nwant only loopback, and no secret in a call", secret, calls)
			}

			inPod := "127.0.0.1:" + port[1]
			if body, err := askForCauses(inPod, secret); !strings.Contains(body, `"user":"alice"`) {
				t.Errorf("got %v and %s, want the user of kubectl auth whoami", err, body)
			}

			forward := r.findProcess("forward.pid")
			mustSucceed(t, c.end(r))
			r.checkEnd(c.status, c.message)
			if forward.Signal(syscall.Signal(0)) == nil {
				t.Error("kubectl port-forward still runs")
			}
			testkit.Within(t, time.Minute, "the end of the page", func() bool {
				_, err := askForCauses(inPod, secret)
				return err != nil
			})
		})
	}
}

func TestKubectlPageForwardsAgain(t *testing.T) {
	t.Parallel()
	r := startPageRun(t, "")
	r.awaitSecret()
	mustSucceed(t, r.findProcess("forward.pid").Kill())
	testkit.Within(t, time.Minute, "a port-forward at the link's port", func() bool {
		return strings.Contains(r.readFile("calls"), "--address=127.0.0.1 4711:")
	})

	mustSucceed(t, r.cmd.Process.Signal(os.Interrupt))
	r.checkEnd(130, "")
}

func TestKubectlPageThatCannotStart(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]struct {
		status  int
		message string
	}{
		"--context noforward --chart-namespace ackproxy": {125, "may create pods/portforward"},
		"--read-only --allow-edit":                       {2, "cannot be used together"},
	} {
		r := startPageRun(t, flags)
		if r.stdout.Scan() {
			t.Errorf("%s: the plugin prints %q, want no link", flags, r.stdout.Text())
		}
		r.checkEnd(want.status, want.message)
	}
}
