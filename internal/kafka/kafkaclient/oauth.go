package kafkaclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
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

	return &oauthMechanism{source: source, extensions: extensions}, nil
}

// UsesOAuth reports whether a cluster authenticates with an OAuth token. Amazon MSK's IAM only borrows the mechanism.
func UsesOAuth(c Cluster) bool {
	return c.SASL != nil && c.SASL.Mechanism == oauthBearer && !UsesIAM(c)
}

// tokenSource gives the token for each authentication.
type tokenSource struct {
	token   func(context.Context) (string, error)
	confirm func() // is called when a broker has accepted a token
}

// oauthMechanism tells its source of each authentication that succeeds, and explains those that fail.
type oauthMechanism struct {
	source     *tokenSource
	extensions map[string]string
	repeater   errorRepeater
}

// Name implements sasl.Mechanism.
func (*oauthMechanism) Name() string { return oauthBearer }

// Authenticate implements sasl.Mechanism.
func (m *oauthMechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	token, err := m.source.token(ctx)
	if errors.Is(err, ErrToken) {
		return nil, nil, m.repeater.newError(ErrToken, err.Error())
	}
	if err != nil {
		return nil, nil, err
	}

	auth := oauth.Auth{Token: strings.TrimSpace(token), Extensions: m.extensions}
	session, message, err := auth.AsMechanism().Authenticate(ctx, host)
	return oauthSession{Session: session, token: auth.Token, mechanism: m}, message, err
}

type oauthSession struct {
	sasl.Session
	token     string
	mechanism *oauthMechanism
}

// Challenge implements sasl.Session. Any challenge is a refusal. The broker would only repeat it in its next response,
// whose error the client library does not let us extend.
func (s oauthSession) Challenge(challenge []byte) (bool, []byte, error) {
	if len(challenge) > 0 {
		if claims, isJWT := readClaims(s.token); isJWT {
			text := explainRefusedToken(challenge, claims)
			return false, nil, s.mechanism.repeater.newError(kerr.SaslAuthenticationFailed, text)
		}
	}

	done, message, err := s.Session.Challenge(challenge)
	if done && err == nil {
		s.mechanism.source.confirm()
	}
	return done, message, err
}

// explainRefusedToken adds the claims that brokers check, because they do not say which of them is wrong.
func explainRefusedToken(challenge []byte, claims jwtClaims) string {
	var refusal struct{ Status string }
	if json.Unmarshal(challenge, &refusal) != nil || refusal.Status == "" {
		refusal.Status = string(challenge)
	}
	return fmt.Sprintf("%s: %q for a token with %s", kerr.SaslAuthenticationFailed.Message,
		printableDescription(refusal.Status, claims.token), claims.describe("iss", "aud", "exp"))
}

func (s *SASL) newTokenSource() (*tokenSource, error) {
	switch {
	case s.properties != nil && s.properties.SASL.IAM != nil:
		return newIAMTokenSource(s.AWSRegion, *s.properties.SASL.IAM)
	case s.properties != nil:
		return newPropertiesTokenSource(s.properties)
	case s.AWSRegion != "":
		return newIAMTokenSource(s.AWSRegion, clientprops.IAM{})
	case s.AzureScope != "":
		return newAzureTokenSource(s.AzureScope, s.ClientID), nil
	case s.TokenURL == "":
		return newFileTokenSource(s.TokenFile)
	}

	endpoint := tokenEndpoint{
		name:      "sasl.token_url",
		url:       s.TokenURL,
		form:      url.Values{},
		ca:        s.TokenCA,
		caSetting: "sasl.token_ca",
	}
	if scopes := strings.Fields(s.Scope); len(scopes) > 0 {
		endpoint.form.Set("scope", strings.Join(scopes, " "))
	}
	if s.Audience != "" {
		endpoint.form.Set("audience", s.Audience)
	}
	if s.ClientAssertionFile != "" {
		return endpoint.newAssertionTokenSource(assertionFile{
			path:          s.ClientAssertionFile,
			assertionType: s.ClientAssertionType,
			clientID:      s.ClientID,
		})
	}

	readSecret, err := newSecretFileReader("client_secret", s.ClientSecretFile)
	if err != nil {
		return nil, err
	}
	endpoint.credentials = func(ctx context.Context) (id, secret string, err error) {
		secret, err = readSecret(ctx)
		return s.ClientID, secret, err
	}
	return endpoint.newTokenSource()
}

func newFileTokenSource(path string) (*tokenSource, error) {
	read, err := newSecretFileReader("token", path)
	return &tokenSource{token: read, confirm: func() {}}, err
}
