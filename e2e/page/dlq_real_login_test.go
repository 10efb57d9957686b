//go:build logins

package page

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/keycloak"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	supportUser   = "support@example.com"
	otherGroup    = "sales@example.com"
	otherDomain   = "support@example.org"
	loginPassword = "example-only"
	clientSecret  = "example-client-secret"
)

// realLogin is Keycloak, and the addresses of one oauth2-proxy and its page.
type realLogin struct {
	*keycloak.Server
	proxyAddress, pageAddress string
}

func (l *realLogin) url() string { return "http://" + l.proxyAddress }

func startRealLogin(t *testing.T) *realLogin {
	ctx := t.Context()
	port, err := testkit.ReservePorts(2)
	must(t, err)
	l := &realLogin{proxyAddress: fmt.Sprint("127.0.0.1:", port), pageAddress: fmt.Sprint("127.0.0.1:", port+1)}

	l.Server, err = keycloak.Start(ctx, keycloak.Options{Dir: t.TempDir(), Host: "127.0.0.1", TokenLifetime: 15 * time.Second})
	must(t, err)
	t.Cleanup(func() { l.Stop() })

	groupsClaim := keycloak.Object{"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
		"config": keycloak.Object{"claim.name": "groups", "id.token.claim": "true", "full.path": "false"}}
	must(t, l.AddClient(ctx, keycloak.Object{"clientId": "dead-letters", "secret": clientSecret,
		"redirectUris": []string{l.url() + "/oauth2/callback"}, "protocolMappers": []keycloak.Object{groupsClaim}}))
	must(t, l.AddGroup(ctx, "support"))
	must(t, l.AddUser(ctx, supportUser, loginPassword, "support"))
	must(t, l.AddUser(ctx, otherDomain, loginPassword, "support"))
	must(t, l.AddUser(ctx, otherGroup, loginPassword))
	return l
}

// readManual returns the code block of the manual's page that has a text, with the addresses of this login.
func (l *realLogin) readManual(t *testing.T, text string) string {
	manual, err := os.ReadFile("../../docs/dead-letters-team.md")
	must(t, err)
	addresses := strings.NewReplacer("https://dead-letters.example.com", l.url(), "https://login.example.com/realms/staff", l.Realm(),
		"127.0.0.1:4180", l.proxyAddress, "127.0.0.1:8080", l.pageAddress)
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(manual), -1) {
		if strings.Contains(block[1], text) {
			return addresses.Replace(block[1])
		}
	}
	t.Fatalf("the manual has no block with %q", text)
	return ""
}

func findTool(t *testing.T, name string) (path string) {
	cmd := exec.CommandContext(t.Context(), "../../.ci/tool", "-n", name)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	must(t, err)
	return strings.TrimSpace(string(out))
}

// runManualOnHost runs the manual's commands for a host.
func (l *realLogin) runManualOnHost(s *realShop) {
	t := s.t
	dir := t.TempDir()
	writeFile(t, dir, "oauth2-proxy.yaml", l.readManual(t, "injectRequestHeaders"))
	writeFile(t, dir, "client-secret", clientSecret)
	writeFile(t, dir, "operator.properties", s.properties)

	bin := t.TempDir()
	must(t, os.Symlink(s.program, filepath.Join(bin, "ackproxy")))
	must(t, os.Symlink(findTool(t, "oauth2-proxy"), filepath.Join(bin, "oauth2-proxy")))
	options := kafka.ProcessOptions{Dir: dir, Env: []string{"PATH=" + bin + ":" + os.Getenv("PATH")}}
	startProcess(t, options, "bash", "-ec", l.readManual(t, "--alpha-config"))

	awaitOK(t, l.url()+"/ping")
	awaitOK(t, "http://"+l.pageAddress+"/healthz")
}

// chartObject has what the test needs of the page's ConfigMap and Deployment.
type chartObject struct {
	Data map[string]string
	Spec struct {
		Template struct {
			Spec struct {
				Containers []struct {
					Name string
					Args []string
					Env  []struct{ Name, Value string }
				}
			}
		}
	}
}

// runChart renders the manual's values, and runs both containers as processes. Only their ports and directories differ.
func (l *realLogin) runChart(s *realShop) {
	t := s.t
	dir := t.TempDir()
	helm := exec.CommandContext(t.Context(), findTool(t, "helm"), "template", "inject", "../../helm/ackproxy-inject",
		"--kube-version=1.36", "--show-only=templates/dead-letter-page.yaml",
		"--values="+writeFile(t, dir, "values.yaml", l.readManual(t, "deadLetterPage")),
		"--set=deadLetterPage.allowEdit=true",
		"--set=deadLetterPage.login.groups={support}",
		"--set=deadLetterPage.login.provider.scope=openid email", // the realm has no scope groups
		"--set=deadLetterPage.login.extraArgs={--cookie-refresh=3s}")
	helm.Stderr = os.Stderr
	rendered, err := helm.Output()
	must(t, err)

	const pageSecret = "0123456789abcdef0123456789abcdef"
	for name, text := range map[string]string{
		"kafka-client/client.properties": s.properties,
		"page/page-secret":               pageSecret,
		"login/page-secret":              pageSecret,
		"login/client-secret":            clientSecret,
		"login/cookie-secret":            "fedcba9876543210fedcba9876543210",
	} {
		writeFile(t, dir, "secrets/"+name, text)
	}

	onHost := strings.NewReplacer("/secrets/", dir+"/secrets/", "/etc/login/", dir+"/", "$$", "$",
		`":4180"`, `"`+l.proxyAddress+`"`, "127.0.0.1:8080", l.pageAddress)
	programs := map[string]string{"page": s.program, "login": findTool(t, "oauth2-proxy")}
	for document := range strings.SplitSeq(onHost.Replace(string(rendered)), "\n---\n") { // the ConfigMap comes first
		var object chartObject
		must(t, yaml.Unmarshal([]byte(document), &object))
		for name, text := range object.Data {
			writeFile(t, dir, name, text)
		}
		for _, container := range object.Spec.Template.Spec.Containers {
			options := kafka.ProcessOptions{Dir: dir}
			for _, variable := range container.Env {
				options.Env = append(options.Env, variable.Name+"="+variable.Value)
			}
			// Outside a pod, the default admin port may belong to a proxy that is not the test's.
			options.Env = append(options.Env, "ACKPROXY_ADMIN_LISTEN="+s.proxy.Admin)
			startProcess(t, options, programs[container.Name], container.Args...)
		}
	}

	awaitOK(t, l.url()+"/healthz") // the readiness probe
}

// withoutRedirects keeps a login form from passing for the answer.
var withoutRedirects = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

func awaitOK(t *testing.T, address string) {
	t.Helper()
	testkit.Within(t, patience, address, func() bool {
		response, err := withoutRedirects.Get(address)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK
	})
}

// logIn opens the page in a new browser, and fills in Keycloak's form.
func (l *realLogin) logIn(t *testing.T, user string) context.Context {
	t.Helper()
	ctx := browserAllowing(t, l.url(), func(string) bool { return true }) // the other servers' pages are not under test
	submitLogin(t, ctx, user)
	return ctx
}

// submitLogin returns when the browser has left Keycloak.
func submitLogin(t *testing.T, ctx context.Context, user string) {
	t.Helper()
	do(t, ctx, chromedp.SendKeys("#username", user), chromedp.SendKeys("#password", loginPassword+"\r"))
	testkit.Within(t, time.Minute, "the end of the login", func() bool {
		const hasLeft = `!location.pathname.startsWith('/realms/') && document.readyState === 'complete'`
		isDone, err := chromedp.Run(ctx, chromedp.Evaluate[bool](hasLeft)) // it fails during a navigation
		return err == nil && isDone
	})
}
