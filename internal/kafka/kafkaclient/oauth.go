package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// ErrToken means that the token endpoint or IAM gave no token. Its text follows the name of that source.
var ErrToken = errors.New("gives no token")

// newOAuthMechanism returns the OAUTHBEARER mechanism. It contacts no server.
func (s *SASL) newOAuthMechanism() (sasl.Mechanism, error) {
	extensions := map[string]string{}
	for pair := range strings.FieldsFuncSeq(s.Extensions, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if !ok {
			return nil, settings.PrefixErrorKey("extensions",
				settings.InvalidValuef("write name=value,name=value", "%q has no value", pair))
		}
		extensions[name] = value
	}

	source, err := s.newTokenSource()
	if err != nil {
		return nil, err
	}

	mechanism := oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := source.token(ctx)
		return oauth.Auth{Token: strings.TrimSpace(token), Extensions: extensions}, err
	})
	return confirmingMechanism{Mechanism: mechanism, confirm: source.confirm}, nil
}

// tokenSource gives the token for each authentication.
type tokenSource struct {
	token   func(context.Context) (string, error)
	confirm func() // is called when a broker has accepted a token
}

// confirmingMechanism calls confirm after each authentication that succeeds.
type confirmingMechanism struct {
	sasl.Mechanism
	confirm func()
}

// Authenticate implements sasl.Mechanism.
func (m confirmingMechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	session, message, err := m.Mechanism.Authenticate(ctx, host)
	return confirmingSession{Session: session, confirm: m.confirm}, message, err
}

type confirmingSession struct {
	sasl.Session
	confirm func()
}

// Challenge implements sasl.Session.
func (s confirmingSession) Challenge(resp []byte) (bool, []byte, error) {
	done, message, err := s.Session.Challenge(resp)
	if done && err == nil {
		s.confirm()
	}
	return done, message, err
}

func (s *SASL) newTokenSource() (*tokenSource, error) {
	if s.AWSRegion != "" {
		return newIAMTokenSource(s.AWSRegion)
	}
	if s.TokenURL == "" {
		read, err := newSecretFileReader("token", s.TokenFile)
		return &tokenSource{token: read, confirm: func() {}}, err
	}

	u, err := url.Parse(s.TokenURL)
	isHTTP := err == nil && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTP || u.Host == "" {
		return nil, settings.PrefixErrorKey("token_url",
			settings.InvalidValuef("write https://HOST/PATH", "is not an HTTP address"))
	}

	secret, err := newSecretFileReader("client_secret", s.ClientSecretFile)
	if err != nil {
		return nil, err
	}

	trust, err := certs.NewClient(certs.ClientOptions{CA: s.TokenCA})
	if err != nil {
		problem, hint := settings.Explain(err)
		return nil, settings.PrefixErrorKey("token_ca", settings.InvalidValuef(hint, "%s", problem))
	}

	cache := &credentialCache[string]{
		fetch: tokenEndpoint{config: s, secret: secret, host: u.Hostname(), trust: trust}.fetchToken,
	}
	token := func(ctx context.Context) (string, error) {
		token, err := cache.getOrFetch(ctx)
		if err != nil { // not wrapped: it would pass for an error of the broker's connection
			return "", fmt.Errorf("sasl.token_url %w: %v", ErrToken, err)
		}
		return token, nil
	}
	return &tokenSource{token: token, confirm: cache.markAccepted}, nil
}

// renewTokenEarly keeps us from sending a token that ends during the authentication.
const renewTokenEarly = 10 * time.Second

// tokenEndpoint asks for tokens with client credentials.
type tokenEndpoint struct {
	config *SASL
	secret func(context.Context) (string, error)
	host   string
	trust  *certs.Client
}

func (e tokenEndpoint) fetchToken(ctx context.Context) (none credential[string], err error) {
	secret, err := e.secret(ctx)
	if err != nil {
		return none, err
	}

	c := clientcredentials.Config{
		ClientID:     e.config.ClientID,
		ClientSecret: secret,
		TokenURL:     e.config.TokenURL,
		Scopes:       strings.Fields(e.config.Scope),
	}

	if e.config.Audience != "" {
		c.EndpointParams = url.Values{"audience": {e.config.Audience}}
	}

	client := &http.Client{
		Transport: &http.Transport{
			Proxy:             http.ProxyFromEnvironment,
			TLSClientConfig:   e.trust.Config(e.host),
			DisableKeepAlives: true,
		},
		// the secret goes to token_url only
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	token, err := c.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	// The error's text has the whole body, which may repeat the secret
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return none, fmt.Errorf("status %d, error %.60q", refused.Response.StatusCode, refused.ErrorCode)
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
