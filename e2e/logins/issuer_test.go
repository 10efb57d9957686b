//go:build logins

package logins

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

const serviceAccount = "system:serviceaccount:shop:billing"

// issuer stands in for the Kubernetes API server: it signs tokens of a service account, and serves its key.
type issuer struct {
	url, caFile string
	key         *rsa.PrivateKey
}

var encode = base64.RawURLEncoding.EncodeToString

func startIssuer(t *testing.T) issuer {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if q.URL.Path == "/keys" {
			fmt.Fprintf(w, `{"keys": [{"kid": "1", "kty": "RSA", "alg": "RS256", "use": "sig", "e": "AQAB", "n": %q}]}`,
				encode(key.N.Bytes()))
			return
		}
		fmt.Fprintf(w, `{"issuer": "https://%s", "jwks_uri": "https://%[1]s/keys"}`, q.Host)
	}))
	t.Cleanup(server.Close)

	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return issuer{url: server.URL, caFile: write(t, string(certificate)), key: key}
}

func (i issuer) sign(t *testing.T, audience string, issuedAt time.Time, lifetime time.Duration) string {
	claims, err := json.Marshal(map[string]any{"iss": i.url, "sub": serviceAccount, "aud": []string{audience},
		"jti": rand.Text(), "iat": issuedAt.Unix(), "nbf": issuedAt.Unix(), "exp": issuedAt.Add(lifetime).Unix()})
	check(t, err)

	signed := encode([]byte(`{"alg":"RS256","kid":"1"}`)) + "." + encode(claims)
	digest := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, i.key, crypto.SHA256, digest[:])
	check(t, err)
	return signed + "." + encode(signature)
}
