package kafkaclient

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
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
	eitherHeader                         // the other header is tried if the endpoint refuses one
	secretInForm                         // no header
	assertionInForm                      // no header, and a JWT takes the place of the secret
)

// styleNames tell apart the requests for one token, in errors.
var styleNames = map[authStyle]string{
	encodedHeader:  "URL-encoded in the header",
	verbatimHeader: "unchanged in the header",
	secretInForm:   "in the form",
}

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

	assertion assertionFile // for assertionInForm

	decodesHeader atomic.Bool // for eitherHeader: the endpoint's last token was for the encoded header
}

func (e *tokenEndpoint) newTokenSource() (*tokenSource, error) {
	address, err := url.Parse(e.url)
	isHTTP := err == nil && (address.Scheme == "https" || address.Scheme == "http")
	if !isHTTP || address.Host == "" {
		return nil, settings.PrefixErrorKey("token_url",
			settings.InvalidValuef(addressHint(e.url), "is not an HTTP address"))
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
	if e.authStyle == assertionInForm {
		cache = e.shareTokenCache(cache)
	}

	token := func(ctx context.Context) (string, error) {
		token, err := cache.getOrFetch(ctx)
		if err != nil { // not wrapped: it would pass for an error of the broker's connection
			return "", fmt.Errorf("%s %w: %v", e.name, ErrToken, err)
		}
		return token, nil
	}
	return &tokenSource{token: token, confirm: cache.markAccepted}, nil
}

// addressHint says how to write an address that has no valid scheme. A token server on loopback rarely has TLS.
func addressHint(text string) string {
	if address, err := url.Parse("http://" + text); err == nil {
		host := address.Hostname()
		if strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback() {
			return "begin it with the scheme, as in http://" + address.Host
		}
	}
	return "write https://HOST/PATH"
}

func (e *tokenEndpoint) fetchToken(
	ctx context.Context,
	transport http.RoundTripper,
) (none credential[string], err error) {
	id, secret, err := e.credentials(ctx)
	if err != nil {
		return none, err
	}

	token, err := e.requestInEachStyle(ctx, transport, id, secret)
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

// requestInEachStyle reports each refusal if they differ. Only one style suits an endpoint, so the refusal of the other
// style blames the secret, and would hide a cause such as a wrong scope.
func (e *tokenEndpoint) requestInEachStyle(
	ctx context.Context,
	transport http.RoundTripper,
	id, secret string,
) (*oauth2.Token, error) {
	styles := e.stylesToTry(id, secret)
	var failures []error
	for _, style := range styles {
		token, err := e.requestToken(ctx, transport, style, id, secret)
		if err == nil {
			e.decodesHeader.Store(style == encodedHeader)
			return token, nil
		}

		failures = append(failures, err)
		if e.authStyle == eitherHeader && !mayRefuseCredentials(err) {
			break
		}
	}

	first, last := failures[0], failures[len(failures)-1]
	firstCause, lastCause := e.explainFailure(first, secret), e.explainFailure(last, secret)
	if !isRefusal(first) || !isRefusal(last) || firstCause.Error() == lastCause.Error() {
		return nil, lastCause
	}
	return nil, fmt.Errorf("%w with the secret %s, and %w with the secret %s",
		firstCause, styleNames[styles[0]], lastCause, styleNames[styles[1]])
}

func isRefusal(err error) bool {
	_, isRefused := errors.AsType[*oauth2.RetrieveError](err)
	return isRefused
}

// explainFailure returns what may be printed about a failed request.
func (e *tokenEndpoint) explainFailure(err error, secret string) error {
	// The error's text has the whole body, which may repeat the secret
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		text := fmt.Sprintf("status %d", refused.Response.StatusCode)
		if refused.ErrorCode != "" {
			text += fmt.Sprintf(", error %q", printableErrorCode(refused.ErrorCode, secret))
		}
		if e.authStyle == assertionInForm {
			text += explainRefusedAssertion(refused, secret)
		}
		return errors.New(text)
	}
	if _, isUntrusted := errors.AsType[x509.UnknownAuthorityError](err); isUntrusted {
		return fmt.Errorf("%s (name its CA in %s)", certs.Explain(err), e.caSetting)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok { // its text has the address, whose query may have a secret
		err = failed.Err
	}
	if e.authStyle == assertionInForm { // package http repeats a malformed response
		return errors.New(shorten(withoutSecret(err.Error(), secret), maxDescriptionLength))
	}
	return err
}

// stylesToTry begins with the header that worked last, because an endpoint may count refusals towards a lockout.
func (e *tokenEndpoint) stylesToTry(id, secret string) []authStyle {
	switch {
	case e.authStyle == encodedHeaderOrForm:
		return []authStyle{encodedHeader, secretInForm}
	case e.authStyle != eitherHeader:
		return []authStyle{e.authStyle}
	case url.QueryEscape(id+secret) == id+secret: // both headers are the same
		return []authStyle{verbatimHeader}
	case e.decodesHeader.Load():
		return []authStyle{encodedHeader, verbatimHeader}
	}
	return []authStyle{verbatimHeader, encodedHeader}
}

// mayRefuseCredentials reports whether another header could help. A decoder that meets a bare % may cause status 500.
func mayRefuseCredentials(err error) bool {
	refused, isRefused := errors.AsType[*oauth2.RetrieveError](err)
	if !isRefused {
		return false
	}
	status := refused.Response.StatusCode
	return status != http.StatusTooManyRequests && status <= http.StatusInternalServerError
}

func (e *tokenEndpoint) requestToken(
	ctx context.Context,
	transport http.RoundTripper,
	style authStyle,
	id, secret string,
) (*oauth2.Token, error) {
	request := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: e.url, EndpointParams: e.form}
	request.AuthStyle = oauth2.AuthStyleInHeader
	switch style {
	case secretInForm:
		request.AuthStyle = oauth2.AuthStyleInParams
	case assertionInForm:
		request.AuthStyle = oauth2.AuthStyleInParams
		request.ClientSecret = ""
		request.EndpointParams = url.Values{}
		maps.Copy(request.EndpointParams, e.form)
		request.EndpointParams.Set("client_assertion_type", e.assertion.assertionType)
		request.EndpointParams.Set("client_assertion", secret)
	case verbatimHeader:
		transport = basicAuthTransport{RoundTripper: transport, username: id, password: secret}
	}

	client := &http.Client{
		Transport: lenientTransport{RoundTripper: transport},
		// the secret goes to token_url only
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return request.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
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
