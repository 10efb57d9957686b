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

// oauth returns the OAUTHBEARER login. It contacts no server.
func (s *SASL) oauth() (sasl.Mechanism, error) {
	extensions := map[string]string{}
	for pair := range strings.FieldsFuncSeq(s.Extensions, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if !ok {
			return nil, settings.Below("extensions", settings.Bad("write name=value,name=value", "%q has no value", pair))
		}
		extensions[name] = value
	}
	source, err := s.tokenSource()
	if err != nil {
		return nil, err
	}
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		token, err := source.Token()
		if err != nil {
			return oauth.Auth{}, err
		}
		return oauth.Auth{Token: token.AccessToken, Extensions: extensions}, nil
	}), nil
}

func (s *SASL) tokenSource() (oauth2.TokenSource, error) {
	if s.AWSRegion != "" {
		return newIAMTokens(s.AWSRegion)
	}
	if s.TokenURL == "" {
		_, err := tokenFile(s.TokenFile).Token()
		return tokenFile(s.TokenFile), err
	}
	u, err := url.Parse(s.TokenURL)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, settings.Below("token_url", settings.Bad("write https://HOST/PATH", "is not an HTTP address"))
	}
	if _, err := readSecret("client_secret", s.ClientSecretFile); err != nil {
		return nil, err
	}
	trust, err := certs.NewClient(certs.ClientOptions{CA: s.TokenCA})
	if err != nil {
		problem, hint := settings.Explain(err)
		return nil, settings.Below("token_ca", settings.Bad(hint, "%s", problem))
	}
	return oauth2.ReuseTokenSource(nil, tokenEndpoint{login: s, host: u.Hostname(), trust: trust}), nil
}

// tokenFile is the path of a token that something else renews.
type tokenFile string

// Token implements oauth2.TokenSource.
func (f tokenFile) Token() (*oauth2.Token, error) {
	text, err := readSecret("token", string(f))
	return &oauth2.Token{AccessToken: strings.TrimSpace(text)}, err
}

// tokenEndpoint asks for tokens with client credentials.
type tokenEndpoint struct {
	login *SASL
	host  string
	trust *certs.Client
}

// Token implements oauth2.TokenSource.
func (e tokenEndpoint) Token() (*oauth2.Token, error) {
	secret, err := readSecret("client_secret", e.login.ClientSecretFile)
	if err != nil {
		return nil, err
	}
	c := clientcredentials.Config{ClientID: e.login.ClientID, ClientSecret: secret, TokenURL: e.login.TokenURL, Scopes: strings.Fields(e.login.Scope)}
	if e.login.Audience != "" {
		c.EndpointParams = url.Values{"audience": {e.login.Audience}}
	}
	client := &http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: e.trust.Config(e.host), DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the secret goes to token_url only
	}
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), oauth2.HTTPClient, client), dialTimeout)
	defer cancel()
	token, err := c.Token(ctx)
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text has the whole body, which may repeat the secret
		return nil, fmt.Errorf("sasl.token_url %w: status %d, error %.60q", ErrToken, refused.Response.StatusCode, refused.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("sasl.token_url %w: %v", ErrToken, err) // not wrapped: it would pass for an error of the broker's connection
	}
	if token.Expiry.IsZero() { // without expires_in, the library would keep the token for ever
		token.Expiry = time.Now()
	}
	return token, nil
}
