package kafkaclient

import (
	"context"
	"errors"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// ErrToken means that the token endpoint or IAM gave no token. Its text follows the name of that source.
var ErrToken = errors.New("gives no token")

// newOAuthMechanism returns the OAUTHBEARER mechanism. It contacts no server.
func (s *SASL) newOAuthMechanism() (sasl.Mechanism, error) {
	extensions, isValid := clientprops.ParseExtensions(s.Extensions)
	if !isValid {
		return nil, settings.PrefixErrorKey("extensions",
			settings.InvalidValuef("write name=value,name=value", "%q has an extension without a value", s.Extensions))
	}
	if s.properties != nil && s.properties.SASL.OAuth != nil {
		extensions = s.properties.SASL.OAuth.Extensions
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
	switch {
	case s.properties != nil && s.properties.SASL.IAM != nil:
		return newIAMTokenSource(s.AWSRegion, *s.properties.SASL.IAM)
	case s.properties != nil:
		return newPropertiesTokenSource(s.properties)
	case s.AWSRegion != "":
		return newIAMTokenSource(s.AWSRegion, clientprops.IAM{})
	case s.TokenURL == "":
		return newFileTokenSource(s.TokenFile)
	}

	readSecret, err := newSecretFileReader("client_secret", s.ClientSecretFile)
	if err != nil {
		return nil, err
	}

	endpoint := tokenEndpoint{
		name:      "sasl.token_url",
		url:       s.TokenURL,
		form:      url.Values{},
		ca:        s.TokenCA,
		caSetting: "sasl.token_ca",
		credentials: func(ctx context.Context) (id, secret string, err error) {
			secret, err = readSecret(ctx)
			return s.ClientID, secret, err
		},
	}
	if scopes := strings.Fields(s.Scope); len(scopes) > 0 {
		endpoint.form.Set("scope", strings.Join(scopes, " "))
	}
	if s.Audience != "" {
		endpoint.form.Set("audience", s.Audience)
	}
	return endpoint.newTokenSource()
}

func newFileTokenSource(path string) (*tokenSource, error) {
	read, err := newSecretFileReader("token", path)
	return &tokenSource{token: read, confirm: func() {}}, err
}
