package dlq

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/dlqui"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var uiAddress = regexp.MustCompile(`(127\.0\.0\.1:\d+)(?:/#secret=(\w+))?`)

// startUI returns what the command has printed. A signal must end it with 0.
func startUI(t *testing.T, args ...string) (address, secret string) {
	t.Helper()
	cmd := clitest.Command(t, append([]string{"dlq", "ui"}, args...)...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("got %v after SIGTERM, want the exit code 0", err)
		}
	})

	for lines := bufio.NewScanner(out); lines.Scan(); {
		if found := uiAddress.FindStringSubmatch(lines.Text()); found != nil {
			return found[1], found[2]
		}
	}
	t.Fatal("the command has printed no address")
	return "", ""
}

func askForCauses(t *testing.T, address string, header http.Header) (status int, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/api/causes", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	request.Header = header
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

func awaitCauses(t *testing.T, address string, header http.Header, want string) {
	t.Helper()
	testkit.Eventually(t, want, func() bool {
		_, body := askForCauses(t, address, header)
		return strings.Contains(body, want)
	})
}

func TestUIListensOnLoopbackWithANewSecret(t *testing.T) {
	t.Parallel()
	brokers := withLetters(t, 3)
	address, secret := startUI(t, "--bootstrap-server", brokers)
	awaitCauses(t, address, http.Header{dlqui.SecretHeader: {secret}}, `"open":3`)

	_, otherSecret := startUI(t, "--bootstrap-server", brokers)
	if status, _ := askForCauses(t, address, http.Header{dlqui.SecretHeader: {otherSecret}}); status != http.StatusUnauthorized || len(secret) < 26 {
		t.Errorf("got %d for the secret of another run, and the secret %q; want 401, and 128 bits", status, secret)
	}
}

func TestUIReadsTheSecretOfALoginProxy(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123"
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("\ufeff"+secret+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	address, printed := startUI(t, "--bootstrap-server", withLetters(t, 1), "--secret-file", file, "--user-header", "x-user", "--read-only")
	if printed != "" {
		t.Errorf("the command has printed the secret %q", printed)
	}
	awaitCauses(t, address, http.Header{dlqui.SecretHeader: {secret}, "X-User": {"support"}}, `"user":"support","read_only":true`)
}

func TestUINamesWhatItCannotShow(t *testing.T) {
	t.Parallel()
	brokers := withLetters(t, 0)
	address, secret := startUI(t, "-c", dlqConfig(t, brokers, withSpool(t)))
	awaitCauses(t, address, http.Header{dlqui.SecretHeader: {secret}}, "has not been able to write")

	address, secret = startUI(t, "--bootstrap-server", brokers, "--topic", "orders-dlt")
	awaitCauses(t, address, http.Header{dlqui.SecretHeader: {secret}}, `cannot find topic \"orders-dlt\"`)
}

func TestUIRefusesWrongFlags(t *testing.T) {
	short := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(short, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for flags, want := range map[string]string{
		"--read-only --allow-edit":                     "cannot be used together",
		"--user-header X-User":                         "needs --secret-file",
		"--secret-file " + short:                       "at least 16",
		"--secret-file=":                               "--secret-file",
		"--secret-file " + short + " --user-header X:": "name of a header",
		"--topic dlq.orders --to dlq.orders":           "to itself",
	} {
		args := strings.Fields("dlq ui --bootstrap-server " + testkit.UnusedAddress(t) + " " + flags)
		if r := clitest.InProcess(t, args...); r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: got %+v, want status 2 and %q", flags, r, want)
		}
	}
}
