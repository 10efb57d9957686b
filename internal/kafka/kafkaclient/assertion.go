package kafkaclient

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/oauth2"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// jwtAssertionType is that of RFC 7523.
const jwtAssertionType = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"

// assertionFile has a JWT that the platform renews, and that proves the client in place of a secret.
type assertionFile struct {
	path          string
	assertionType string // empty means jwtAssertionType
	clientID      string // may be empty, because the assertion can name the client
}

// read does not fall back on an earlier assertion, as the readers of secrets do. That one would soon expire, and the
// endpoint's refusal would hide what is wrong with the file.
func (a assertionFile) read(context.Context) (id, assertion string, err error) {
	assertion, err = readSecret("client_assertion", a.path)
	if err != nil {
		problem, _ := settings.Explain(err)
		if !strings.Contains(problem, a.path) {
			return "", "", fmt.Errorf("the client assertion in %s: %s", a.path, problem)
		}
		return "", "", fmt.Errorf("the client assertion: %s", problem)
	}
	return a.clientID, strings.TrimSpace(assertion), nil
}

// useAssertion makes the endpoint read the file for each token.
func (e *tokenEndpoint) useAssertion(file assertionFile) {
	e.authStyle = assertionInForm
	e.assertion = file
	e.assertion.assertionType = cmp.Or(file.assertionType, jwtAssertionType)
	e.credentials = file.read
}

// assertionTokens has a *credentialCache[string] for each assertionRequest of this process.
var assertionTokens sync.Map

// assertionRequest has all that decides which token an assertion gets, and from whom.
type assertionRequest struct {
	assertion assertionFile
	url, form string
	ca        string
	caSecrets certs.Secrets
}

// shareTokenCache returns the first cache that was made for the endpoint's request. The clients of a process must share
// their token, because some providers take each assertion only once.
func (e *tokenEndpoint) shareTokenCache(own *credentialCache[string]) *credentialCache[string] {
	request := assertionRequest{
		assertion: e.assertion,
		url:       e.url,
		form:      e.form.Encode(),
		ca:        e.ca,
		caSecrets: e.caSecrets,
	}
	shared, _ := assertionTokens.LoadOrStore(request, own)
	return shared.(*credentialCache[string])
}

// newAssertionTokenSource reads the file once, so that a wrong path shows before the first connection. Only the
// endpoint judges the content: clocks differ, and the chart's preflight Job validates with a stand-in.
func (e *tokenEndpoint) newAssertionTokenSource(file assertionFile) (*tokenSource, error) {
	e.useAssertion(file)
	source, err := e.newTokenSource()
	if err != nil {
		return nil, err
	}

	_, err = newSecretFileReader("client_assertion", file.path)
	return source, err
}

// explainRefusedAssertion returns the end of an error. Endpoints have one error code for a wrong audience, an unknown
// subject and an expired assertion.
func explainRefusedAssertion(refused *oauth2.RetrieveError, assertion string) (text string) {
	if refused.ErrorDescription != "" {
		text = fmt.Sprintf(": %q", printableDescription(refused.ErrorDescription, assertion))
	}

	const firstServerError = 500
	if refused.Response.StatusCode >= firstServerError { // says nothing about the assertion
		return text
	}
	if claims, isJWT := readClaims(assertion); isJWT {
		return text + "; the assertion has " + claims.describe("iss", "sub", "aud", "exp")
	}
	return text + "; the assertion is not a JWT"
}
