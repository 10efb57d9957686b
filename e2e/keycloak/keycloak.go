// Package keycloak runs a real Keycloak for tests, from its artifact at Maven Central. It has the realm kafka.
package keycloak

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Version is the release that the tests run.
const Version = "26.7.3"

// The administrator of the realm master.
const (
	AdminUser     = "admin"
	AdminPassword = "example-only"
)

const startTimeout = 10 * time.Minute

// Install returns the directory of Keycloak. If the cache does not have it, Maven downloads it.
func Install(ctx context.Context) (string, error) {
	const home = "keycloak-" + Version
	cached, err := kafka.Cached(home, func(dir string) error {
		err := errors.Join(kafka.Need("mvn", "maven"), kafka.Need("java", "JDK 25"))
		if err != nil {
			return err
		}

		err = kafka.Run(ctx, "mvn", "-q", "-B", "-ntp", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack",
			"-Dartifact=org.keycloak:keycloak-quarkus-dist:"+Version+":zip", "-DoutputDirectory="+dir,
			"-DmarkersDirectory="+dir)
		if err != nil {
			return err
		}
		return kafka.Run(ctx, filepath.Join(dir, home, "bin", "kc.sh"), "build", "--db=dev-file")
	})
	return filepath.Join(cached, home), err
}

// Options say how to run Keycloak.
type Options struct {
	Dir           string        // for its data and its log; the caller keeps it
	Host          string        // an address of this machine, at which it listens
	IssuerCA      string        // file with the CA of the issuer of client assertions; may be empty
	TokenLifetime time.Duration // of access tokens
}

// Server is a Keycloak with plain HTTP. The caller must call Stop.
type Server struct {
	Options
	URL string

	port    int
	process *kafka.Process
}

// Start starts a new Keycloak, and creates the realm.
func Start(ctx context.Context, o Options) (*Server, error) {
	installed, err := Install(ctx)
	if err != nil {
		return nil, err
	}
	port, err := testkit.ReservePorts(1)
	if err != nil {
		return nil, err
	}

	s := &Server{Options: o, URL: fmt.Sprintf("http://%s:%d", o.Host, port), port: port}
	if err := os.CopyFS(s.home(), os.DirFS(installed)); err != nil { // it writes into its own directory
		return nil, err
	}
	if err := s.Restart(ctx); err != nil {
		return nil, err
	}

	realm := Object{"realm": "kafka", "enabled": true, "sslRequired": "none",
		"accessTokenLifespan": o.TokenLifetime.Seconds()}
	if err := s.post(ctx, "", realm); err != nil {
		return nil, errors.Join(err, s.process.Kill())
	}
	return s, nil
}

func (s *Server) home() string    { return filepath.Join(s.Dir, "keycloak") }
func (s *Server) logPath() string { return filepath.Join(s.Dir, "keycloak.log") }

// Bin returns the directory with kcadm.sh.
func (s *Server) Bin() string { return filepath.Join(s.home(), "bin") }

// Logs returns the last lines of the log.
func (s *Server) Logs(lines int) string { return kafka.Tail(s.logPath(), lines) }

// Realm returns the issuer of access tokens, which is also the audience of client assertions.
func (s *Server) Realm() string { return s.URL + "/realms/kafka" }

// TokenURL returns the token endpoint of the realm.
func (s *Server) TokenURL() string { return s.Realm() + "/protocol/openid-connect/token" }

// Restart starts a stopped Keycloak again, with the same address and data.
func (s *Server) Restart(ctx context.Context) error {
	log, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor

	args := []string{"start", "--optimized", "--cache=local", "--http-enabled=true", "--hostname=" + s.URL,
		"--http-host=" + s.Host, fmt.Sprint("--http-port=", s.port)}
	if s.IssuerCA != "" {
		args = append(args, "--truststore-paths="+s.IssuerCA)
	}
	env := []string{"KC_BOOTSTRAP_ADMIN_USERNAME=" + AdminUser, "KC_BOOTSTRAP_ADMIN_PASSWORD=" + AdminPassword,
		"JAVA_OPTS=-Xmx600m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
	s.process, err = kafka.Start(filepath.Join(s.Bin(), "kc.sh"), args, kafka.ProcessOptions{Output: log, Env: env})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for s.process.Running() && kafka.Sleep(ctx, time.Second) == nil {
		if _, err = s.adminToken(ctx); err == nil {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("the start of Keycloak has failed: %v\n%s", err, s.Logs(40)), s.process.Kill())
}

// Stop ends Keycloak, and lets it write its database first.
func (s *Server) Stop() error {
	if err := s.process.Stop(time.Minute); err != nil && !strings.Contains(err.Error(), "143") { // 128 + SIGTERM
		return err
	}
	return nil
}

// Object is a JSON object of the administration API.
type Object map[string]any

// TrustKubernetes adds the identity provider kubernetes, which accepts the service account tokens of an issuer.
func (s *Server) TrustKubernetes(ctx context.Context, issuer string) error {
	return s.post(ctx, "/kafka/identity-provider/instances",
		Object{"alias": "kubernetes", "providerId": "kubernetes", "enabled": true, "config": Object{"issuer": issuer}})
}

// AudienceMapper gives the tokens of a client the brokers' audience. It is for the client's protocolMappers.
var AudienceMapper = Object{"name": "kafka", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
	"config": Object{"included.custom.audience": "kafka", "access.token.claim": "true"}}

// AddClient creates a client.
func (s *Server) AddClient(ctx context.Context, client Object) error {
	return s.post(ctx, "/kafka/clients", client)
}

// AddGroup creates a group of users.
func (s *Server) AddGroup(ctx context.Context, name string) error {
	return s.post(ctx, "/kafka/groups", Object{"name": name})
}

// AddUser creates a user, who logs in with a verified e-mail address.
func (s *Server) AddUser(ctx context.Context, email, password string, groups ...string) error {
	return s.post(ctx, "/kafka/users", Object{
		"username": email, "email": email, "emailVerified": true, "enabled": true, "groups": groups,
		"firstName": "Test", "lastName": "User", // or Keycloak asks for them
		"credentials": []Object{{"type": "password", "value": password}},
	})
}

// EndSessions logs all users out.
func (s *Server) EndSessions(ctx context.Context) error {
	return s.post(ctx, "/kafka/logout-all", Object{})
}

// WithOAuthListener returns options for brokers whose listener validates the realm's tokens. listener is in lower case.
func (s *Server) WithOAuthListener(o kafka.Options, listener string) kafka.Options {
	const oauthPackage = "org.apache.kafka.common.security.oauthbearer."
	keys := s.Realm() + "/protocol/openid-connect/certs"
	prefix := "\nlistener.name." + listener + "."
	o.SystemProperty = "org.apache.kafka.sasl.oauthbearer.allowed.urls=" + keys
	o.Properties += prefix + "oauthbearer.sasl.jaas.config=" + oauthPackage + "OAuthBearerLoginModule required;" +
		prefix + "oauthbearer.sasl.server.callback.handler.class=" +
		oauthPackage + "OAuthBearerValidatorCallbackHandler" +
		prefix + "connections.max.reauth.ms=3600000" + // a session ends with its token
		"\nsasl.oauthbearer.jwks.endpoint.url=" + keys +
		"\nsasl.oauthbearer.expected.issuer=" + s.Realm() +
		"\nsasl.oauthbearer.expected.audience=kafka"
	return o
}

func (s *Server) adminToken(ctx context.Context) (string, error) {
	form := url.Values{"grant_type": {"password"}, "client_id": {"admin-cli"},
		"username": {AdminUser}, "password": {AdminPassword}}
	body, err := send(ctx, s.URL+"/realms/master/protocol/openid-connect/token",
		http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, []byte(form.Encode()))
	if err != nil {
		return "", err
	}

	var response struct {
		AccessToken string `json:"access_token"`
	}
	err = json.Unmarshal(body, &response)
	return response.AccessToken, err
}

func (s *Server) post(ctx context.Context, path string, object Object) error {
	token, err := s.adminToken(ctx)
	if err != nil {
		return err
	}
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}

	header := http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + token}}
	_, err = send(ctx, s.URL+"/admin/realms"+path, header, body)
	return err
}

func send(ctx context.Context, address string, header http.Header, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header

	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request) // without the user's HTTP proxy
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	body, err = io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("POST %s: %s: %s", address, response.Status, body)
	}
	return body, err
}
