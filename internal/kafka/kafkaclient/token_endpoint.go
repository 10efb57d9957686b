package kafkaclient

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// renewTokenEarly keeps us from sending a token that ends during the authentication.
const renewTokenEarly = 10 * time.Second

// authStyle is how a token request carries the client credentials.
type authStyle int

const (
	encodedHeaderOrForm authStyle = iota // the form is tried if the endpoint refuses the header
	encodedHeader                        // URL-encoded, as RFC 6749 demands
	verbatimHeader                       // as Kafka's clients send it; some endpoints do not decode the header
)

// tokenEndpoint asks for tokens with client credentials.
type tokenEndpoint struct {
	name        string // for errors
	url         string
	form        url.Values
	ca          string // empty means the CAs of the system
	caSecrets   certs.Secrets
	caSetting   string // for errors
	authStyle   authStyle
	credentials func(context.Context) (id, secret string, err error)
}

func (e tokenEndpoint) newTokenSource() (*tokenSource, error) {
	address, err := url.Parse(e.url)
	isHTTP := err == nil && (address.Scheme == "https" || address.Scheme == "http")
	if !isHTTP || address.Host == "" {
		return nil, settings.PrefixErrorKey("token_url",
			settings.InvalidValuef("write https://HOST/PATH", "is not an HTTP address"))
	}

	trust, err := certs.NewClientWith(certs.ClientOptions{CA: e.ca}, certs.Extras{CA: e.caSecrets}, nil)
	if err != nil {
		problem, hint := settings.Explain(err)
		return nil, settings.PrefixErrorKey("token_ca", settings.InvalidValuef(hint, "%s", problem))
	}

	cache := &credentialCache[string]{fetch: func(ctx context.Context) (credential[string], error) {
		return e.fetchToken(ctx, &http.Transport{
			Proxy:             http.ProxyFromEnvironment,
			TLSClientConfig:   trust.Config(address.Hostname()),
			DisableKeepAlives: true,
		})
	}}
	token := func(ctx context.Context) (string, error) {
		token, err := cache.getOrFetch(ctx)
		if err != nil { // not wrapped: it would pass for an error of the broker's connection
			return "", fmt.Errorf("%s %w: %v", e.name, ErrToken, err)
		}
		return token, nil
	}
	return &tokenSource{token: token, confirm: cache.markAccepted}, nil
}

func (e tokenEndpoint) fetchToken(ctx context.Context, transport http.RoundTripper) (none credential[string], err error) {
	id, secret, err := e.credentials(ctx)
	if err != nil {
		return none, err
	}

	request := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: e.url, EndpointParams: e.form}
	if e.authStyle != encodedHeaderOrForm {
		request.AuthStyle = oauth2.AuthStyleInHeader
	}
	if e.authStyle == verbatimHeader {
		transport = basicAuthTransport{RoundTripper: transport, username: id, password: secret}
	}

	client := &http.Client{
		Transport: transport,
		// the secret goes to token_url only
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	token, err := request.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	// The error's text has the whole body, which may repeat the secret
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return none, fmt.Errorf("status %d, error %.60q", refused.Response.StatusCode, refused.ErrorCode)
	}
	if _, isUntrusted := errors.AsType[x509.UnknownAuthorityError](err); isUntrusted {
		return none, fmt.Errorf("%s (name its CA in %s)", certs.Explain(err), e.caSetting)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok { // its text has the address, whose query may have a secret
		return none, failed.Err
	}
	if err != nil {
		return none, err
	}

	// Without expires_in, the times are long past, and each authentication gets its own token.
	return credential[string]{
		value:     token.AccessToken,
		renewAt:   token.Expiry.Add(-renewTokenEarly),
		expiresAt: token.Expiry,
	}, nil
}

// basicAuthTransport replaces the Authorization header, whose credentials package oauth2 always URL-encodes.
type basicAuthTransport struct {
	http.RoundTripper
	username, password string
}

// RoundTrip implements http.RoundTripper.
func (t basicAuthTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.SetBasicAuth(t.username, t.password)
	return t.RoundTripper.RoundTrip(request)
}
