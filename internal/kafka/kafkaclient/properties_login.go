package kafkaclient

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// saslFromProperties returns the credentials of a properties file. brokers are the known addresses of its cluster.
func saslFromProperties(file *clientprops.File, brokers []string) *SASL {
	s := &SASL{Mechanism: file.SASL.Mechanism, Username: file.SASL.Username, properties: file}
	if file.SASL.IAM != nil {
		s.AWSRegion = regionOfBrokers(slices.Concat(brokers, file.Bootstrap))
	}
	return s
}

// newPropertiesSource reads a properties file again for each authentication, so that a new secret needs no restart. The
// last credentials serve while the file is unreadable or broken, or has changed in any other way that matters.
func newPropertiesSource(loaded *clientprops.File) func(context.Context) (*clientprops.SASL, error) {
	credentialOf := func(s *clientprops.SASL) credential[*clientprops.SASL] {
		return credential[*clientprops.SASL]{value: s, expiresAt: time.Now().Add(forever)}
	}

	reread := func(context.Context) (none credential[*clientprops.SASL], err error) {
		data, err := files.Read(loaded.Path)
		if err != nil {
			return none, err
		}

		current, mistakes, _ := clientprops.Parse(loaded.Path, data, clientprops.Overrides{
			CA:          true,
			Certificate: true,
			ServerName:  true,
		})
		if len(mistakes) > 0 || !differsOnlyInCredentials(loaded, current) {
			return none, errors.New("the file no longer describes this connection")
		}
		return credentialOf(current.SASL), nil
	}

	cache := &credentialCache[*clientprops.SASL]{fetch: reread, cached: credentialOf(loaded.SASL)}
	return cache.getOrFetch
}

// differsOnlyInCredentials keeps a new secret from going to the brokers or the token endpoint of an older file.
func differsOnlyInCredentials(loaded, current *clientprops.File) bool {
	sameCluster := slices.Equal(current.Bootstrap, loaded.Bootstrap) || SharesAddress(current.Bootstrap, loaded.Bootstrap)
	sameProtocol := (current.TLS == nil) == (loaded.TLS == nil) && current.SASL != nil &&
		current.SASL.Mechanism == loaded.SASL.Mechanism
	if !sameCluster || !sameProtocol {
		return false
	}

	before, now := loaded.SASL.OAuth, current.SASL.OAuth
	if before == nil || now == nil {
		return before == now
	}
	return now.TokenURL == before.TokenURL && now.Form.Encode() == before.Form.Encode() &&
		maps.Equal(now.Extensions, before.Extensions) && now.AssertionFile == before.AssertionFile
}

func newPropertiesPasswordSource(loaded *clientprops.File) func(context.Context) (scram.Auth, error) {
	read := newPropertiesSource(loaded)
	return func(ctx context.Context) (scram.Auth, error) {
		current, err := read(ctx)
		if err != nil {
			return scram.Auth{}, err
		}
		return scram.Auth{User: current.Username, Pass: current.Password, IsToken: current.IsToken}, nil
	}
}

func newPropertiesTokenSource(loaded *clientprops.File) (*tokenSource, error) {
	oauth := loaded.SASL.OAuth
	if oauth.TokenFile != "" {
		return newFileTokenSource(oauth.TokenFile)
	}

	read := newPropertiesSource(loaded)
	endpoint := tokenEndpoint{
		name:      "the token endpoint in " + loaded.Path,
		url:       oauth.TokenURL,
		form:      oauth.Form,
		ca:        oauth.CA.Path,
		caSecrets: oauth.CA.Secrets,
		caSetting: oauth.CASetting,
		authStyle: verbatimHeader,
		credentials: func(ctx context.Context) (id, secret string, err error) {
			current, err := read(ctx)
			if err != nil {
				return "", "", err
			}
			return current.OAuth.ClientID, current.OAuth.ClientSecret, nil
		},
	}
	if oauth.AssertionFile != "" {
		return endpoint.newAssertionTokenSource(assertionFile{
			path:          oauth.AssertionFile,
			assertionType: oauth.AssertionType,
			clientID:      oauth.ClientID,
		})
	}

	if oauth.EncodesCredentials {
		endpoint.authStyle = encodedHeader
	} else if oauth.MayEncodeCredentials {
		endpoint.authStyle = eitherHeader
	}
	return endpoint.newTokenSource()
}
