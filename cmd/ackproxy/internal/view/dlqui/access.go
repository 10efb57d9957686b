package dlqui

import (
	"crypto/rand"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/username"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// SecretHeader has the secret in each request for data. A cookie would also reach the other ports of the host.
const SecretHeader = "X-Ackproxy-Secret"

// MinSecretBytes is the length of the shortest secret that a login proxy may have.
const MinSecretBytes = 16

// Access says who may use the page.
type Access struct {
	Secret string
	// UserHeader is the header in which a login proxy sends the user's name. If it is empty, there is no login proxy, the
	// secret is in the link, and whoever has the link is User.
	UserHeader string
	User       string

	ReadOnly   bool
	AllowsEdit bool
}

// NewSecret returns a secret for a link.
func NewSecret() string { return rand.Text() }

// Link returns the address of the page with its secret. A browser sends no server what follows the #.
func (a Access) Link(listenAddress net.Addr) string {
	address := listenAddress.String()
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsUnspecified() {
		address = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), at.Port()).String()
	}
	return "http://" + address + "/#secret=" + a.Secret
}

// checkHost refuses every name that a website could point at this machine. A login proxy has its own name.
func (a Access) checkHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if _, err := netip.ParseAddr(host); err != nil && a.UserHeader == "" && !strings.EqualFold(host, "localhost") {
			http.Error(w, `Open the link that "ackproxy dlq ui" has printed. To open the page by a host name, set up a login proxy.`, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authenticate returns the user of a request.
func (a Access) authenticate(r *http.Request) (user string, err error) {
	hasSecret := a.Secret != "" && subtle.ConstantTimeCompare([]byte(r.Header.Get(SecretHeader)), []byte(a.Secret)) == 1
	switch {
	case !hasSecret && a.UserHeader == "":
		return "", refuse(http.StatusUnauthorized, `This page needs its secret. Open the whole link that "ackproxy dlq ui" `+
			"has printed. The link changes each time the command starts.")
	case !hasSecret:
		return "", refuse(http.StatusUnauthorized, "Open this page through its login proxy. If you did, tell your "+
			"administrator that the proxy does not send the right secret in the header "+SecretHeader+".")
	case a.UserHeader == "":
		return a.User, nil
	}

	// A second name means that the proxy has added its own to one from the browser.
	names := r.Header.Values(a.UserHeader)
	if len(names) == 1 {
		user = username.Clean(names[0])
	}
	if user == "" || user == redrive.SchedulerUser {
		return "", refuse(http.StatusUnauthorized, "Tell your administrator that the login proxy must send exactly one "+
			"name of a person in the header "+a.UserHeader+".")
	}
	return user, nil
}
