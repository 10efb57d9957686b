package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

// echoCredentials responds with a schema whose only value is the credentials of the request.
func echoCredentials(w http.ResponseWriter, r *http.Request) {
	credentials := "none"
	if header := r.Header.Get("Authorization"); header != "" {
		credentials = header + r.Header.Get("Target-Sr-Cluster")
	}
	if r.TLS != nil {
		credentials = r.TLS.PeerCertificates[0].Subject.CommonName
	}
	fmt.Fprintf(w, `{"schema":%q}`, fmt.Sprintf(`{"type":"enum","name":"E","symbols":[%q]}`, credentials))
}

func decodeWith(t *testing.T, flag, properties string) serde.Decoded {
	t.Helper()
	path := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(path, []byte(properties), 0o600); err != nil {
		t.Fatal(err)
	}

	decoder, err := NewDecoder(RegistryURLs{text: flag}, config.KafkaClient{Properties: path})
	if err != nil {
		t.Fatal(err)
	}
	return decoder.Decode(t.Context(), []byte{0, 0, 0, 0, 1, 0})
}

func TestRegistryCredentials(t *testing.T) {
	t.Parallel()
	own := httptest.NewServer(http.HandlerFunc(echoCredentials))
	defer own.Close()
	other := httptest.NewServer(http.HandlerFunc(echoCredentials))
	defer other.Close()

	basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("ann:a:b"))
	urlLine := "schema.registry.url=" + own.URL + "\n"
	urlWithUser := strings.Replace(own.URL, "//", "//ann:a%3Ab@", 1)
	const userInfo = "basic.auth.user.info=ann:a:b\n"
	for name, c := range map[string]struct{ flag, properties, want string }{
		"none":      {properties: urlLine, want: "none"},
		"user info": {properties: urlLine + userInfo, want: basic},
		"with prefix": {want: basic,
			properties: urlLine + "basic.auth.credentials.source=USER_INFO\nschema.registry." + userInfo},
		"in the URL":   {properties: "schema.registry.url=" + urlWithUser, want: basic},
		"other source": {properties: urlLine + userInfo + "basic.auth.credentials.source=URL", want: "none"},
		"SASL": {want: basic, properties: urlLine + "basic.auth.credentials.source=SASL_INHERIT\nsasl.mechanism=PLAIN\n" +
			`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password="a:b";`},
		"token": {properties: urlLine + "bearer.auth.token=t\nbearer.auth.logical.cluster=-lsrc", want: "Bearer t-lsrc"},

		"flag with the file's server":     {flag: own.URL + "/", properties: urlLine + userInfo, want: basic},
		"flag with the server of its URL": {flag: own.URL, properties: "schema.registry.url=" + urlWithUser, want: basic},
		"flag with its own user":          {flag: urlWithUser, properties: urlLine + "bearer.auth.token=t", want: basic},
		"flag with another server":        {flag: other.URL, properties: urlLine + userInfo, want: "none"},
		"flag with both servers":          {flag: other.URL + "," + own.URL, properties: urlLine + userInfo, want: "none"},
		"flag, and a file without URL":    {flag: other.URL, properties: userInfo, want: "none"},
		"flag, and a broken file": {flag: other.URL, properties: "schema.registry.url=?\nbasic.auth.user.info=x",
			want: "none"},
	} {
		if got := decodeWith(t, c.flag, c.properties); string(got.Text) != `"`+c.want+`"` {
			t.Errorf("%s: the registry got the credentials %s (%v); want %s", name, got.Text, got.Err, c.want)
		}
	}

	httpsLine := strings.Replace(urlLine, "http:", "https:", 1)
	for properties, want := range map[string]string{
		"schema.registry.url=hunter2":                                         "schema.registry.url: the URL",
		urlLine + "basic.auth.user.info=hunter2":                              "has no colon",
		urlLine + "basic.auth.credentials.source=SASL_INHERIT":                "needs a SASL username",
		urlLine + "bearer.auth.credentials.source=OAUTHBEARER":                "does not support this source",
		urlLine + userInfo + "bearer.auth.token=hunter2":                      "cannot be used together",
		urlLine + "config.providers=env\nbasic.auth.user.info=${env:hunter2}": "config provider",
		httpsLine + "schema.registry.ssl.provider=x":                          "schema.registry.ssl.provider",
		httpsLine + "schema.registry.ssl.truststore.location=missing.jks":     "missing.jks",
	} {
		err := decodeWith(t, "", properties).Err
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got the error %v; want one with %q, and without the secret", properties, err, want)
		}
	}
}

func TestRegistryTLS(t *testing.T) {
	t.Parallel()
	ca := certgen.NewCA("registry CA")
	pair := ca.Server([]string{"127.0.0.1"})
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}

	server := httptest.NewUnstartedServer(http.HandlerFunc(echoCredentials))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequireAndVerifyClientCert}
	server.TLS.ClientCAs = x509.NewCertPool()
	server.TLS.ClientCAs.AddCert(ca.Leaf)
	server.StartTLS()
	defer server.Close()

	dir := t.TempDir()
	if err := ca.Client("ann").Write(dir); err != nil {
		t.Fatal(err)
	}
	properties := fmt.Sprintf("schema.registry.url=%s\nschema.registry.ssl.certificate.location=%[2]s/tls.crt\n"+
		"schema.registry.ssl.key.location=%[2]s/tls.key\n", server.URL, dir)
	trust := "schema.registry.ssl.truststore.certificates=" + strings.ReplaceAll(string(ca.Cert), "\n", `\n`)

	if got := decodeWith(t, "", properties+trust); string(got.Text) != `"ann"` {
		t.Errorf("the registry got the certificate of %s (%v); want ann's", got.Text, got.Err)
	}
	if err := decodeWith(t, "", properties).Err; err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("without the CA, got the error %v; want one about the certificate", err)
	}
}
