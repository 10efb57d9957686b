// Package oauthtest has a token endpoint, and OAUTHBEARER for the embedded broker. Neither verifies signatures.
package oauthtest

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The claims of the tokens that a Provider issues and accepts.
const (
	Issuer         = "https://idp.example.com/realms/kafka" // also the audience of an assertion
	Subject        = "0b6c3f52-7d0e-4c1b-9a57-3e2f8d41c6aa"
	BrokerAudience = "kafka"
	ServiceAccount = "system:serviceaccount:shop:billing"
)

// Claims are the payload of a JWT.
type Claims map[string]any

// JWT returns a token with a random signature.
func JWT(claims Claims) string {
	payload, err := json.Marshal(claims)
	if err != nil {
		panic(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"RS256"}`)) + "." + encode(payload) + "." + encode([]byte(rand.Text()))
}

// Assertion returns a token of a service account. A Provider wants the audience Issuer.
func Assertion(audience string, lifetime time.Duration) string {
	return JWT(Claims{"iss": "https://kubernetes.default.svc", "sub": ServiceAccount, "aud": []string{audience},
		"exp": time.Now().Add(lifetime).Unix()})
}

// ReplaceFile changes a file in one step, as the kubelet does.
func ReplaceFile(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// LeakedPiece returns eight characters of a token that an output has, or "".
func LeakedPiece(output, token string) string {
	const length = 8
	for i := range len(token) - length + 1 {
		if piece := token[i : i+length]; strings.Contains(output, piece) {
			return piece
		}
	}
	return ""
}

// problemOf returns why a token is not valid for an audience, or "".
func problemOf(token, audience string) string {
	var claims struct {
		Aud []string
		Exp int64
	}
	parts := append(strings.Split(token, "."), "")
	payload, _ := base64.RawURLEncoding.DecodeString(parts[1]) // what remains is no JSON
	switch {
	case json.Unmarshal(payload, &claims) != nil:
		return "Malformed token"
	case !slices.Contains(claims.Aud, audience):
		return "Invalid token audience"
	case claims.Exp < time.Now().Unix():
		return "Token is not active"
	}
	return ""
}

// Request is what a Provider has received.
type Request struct {
	Path, Authorization string
	Form                url.Values
}

// Provider gives a token for each valid client assertion. The token's audience is the parameter audience, or else
// BrokerAudience. The response names no lifetime, so that each authentication asks again.
type Provider struct {
	URL string

	mu       sync.Mutex
	requests []Request
	tokens   []string
}

// NewProvider starts a Provider on loopback.
func NewProvider(t testing.TB) *Provider {
	p := &Provider{}
	server := httptest.NewServer(http.HandlerFunc(p.serve))
	t.Cleanup(server.Close)
	p.URL = server.URL
	return p
}

func (p *Provider) serve(w http.ResponseWriter, q *http.Request) {
	problem := problemOf(q.FormValue("client_assertion"), Issuer)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests,
		Request{Path: q.URL.Path, Authorization: q.Header.Get("Authorization"), Form: q.PostForm})

	response := map[string]string{"error": "invalid_client", "error_description": problem}
	if problem != "" {
		w.WriteHeader(http.StatusUnauthorized)
	} else {
		audiences := q.PostForm["audience"]
		if audiences == nil {
			audiences = []string{BrokerAudience}
		}
		token := JWT(Claims{"iss": Issuer, "sub": Subject, "aud": audiences, "exp": time.Now().Add(time.Hour).Unix()})
		p.tokens = append(p.tokens, token)
		response = map[string]string{"access_token": token}
	}
	_ = json.NewEncoder(w).Encode(response) // the client notices
}

// Requests returns all requests so far.
func (p *Provider) Requests() []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

// Tokens returns all tokens that were issued so far.
func (p *Provider) Tokens() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.tokens)
}

var bearerToken = regexp.MustCompile("auth=Bearer ([^\x01]*)")

// EnableOAuth makes a broker without SASL accept tokens for BrokerAudience, and refuse others in two steps, as Kafka
// does. A client that does not authenticate may still do everything.
func EnableOAuth(broker *kfake.Cluster) {
	const refusal = `{"status":"invalid_token"}`
	broker.ControlKey(kmsg.SASLHandshake.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		mechanisms := []string{"OAUTHBEARER"}
		return &kmsg.SASLHandshakeResponse{Version: q.GetVersion(), SupportedMechanisms: mechanisms}, nil, true
	})

	broker.ControlKey(kmsg.SASLAuthenticate.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		response := &kmsg.SASLAuthenticateResponse{Version: q.GetVersion()}
		switch token := bearerToken.FindSubmatch(q.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes); {
		case token == nil: // the client confirms the refusal
			response.ErrorCode = kerr.SaslAuthenticationFailed.Code
			response.ErrorMessage = new(refusal)
		case problemOf(string(token[1]), BrokerAudience) != "":
			response.SASLAuthBytes = []byte(refusal)
		}
		return response, nil, true
	})
}
