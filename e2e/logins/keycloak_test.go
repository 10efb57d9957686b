//go:build logins

package logins

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/keycloak"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/oauthtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	tokenLifetime     = 20 * time.Second
	assertionLifetime = 30 * time.Second
	recordsPerRound   = 10

	application  = "shop"
	clientSecret = "first+Secret/of=the.proxy"
)

// keycloakRig is a Keycloak, and a broker that validates its tokens.
type keycloakRig struct {
	issuer        issuer
	keycloak      *keycloak.Server
	cluster       *kafka.Cluster
	assertionFile string
	assertions    []string // all that the file has had
}

func newKeycloakRig(t *testing.T) *keycloakRig {
	r := &keycloakRig{issuer: startIssuer(t), assertionFile: write(t, "")}
	var err error
	r.keycloak, err = keycloak.Start(t.Context(),
		keycloak.Options{Dir: t.TempDir(), Host: "127.0.0.1", IssuerCA: r.issuer.caFile, TokenLifetime: tokenLifetime})
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(r.keycloak.Logs(20))
		}
		check(t, r.keycloak.Stop())
	})

	check(t, r.keycloak.TrustKubernetes(t.Context(), r.issuer.url))
	mappers := []keycloak.Object{keycloak.AudienceMapper}
	for _, client := range []keycloak.Object{
		{"clientId": "secret", "secret": clientSecret, "protocolMappers": mappers},
		{"clientId": "no-audience", "secret": clientSecret},
		{"clientId": "assertion", "clientAuthenticatorType": "federated-jwt", "protocolMappers": mappers,
			"attributes": keycloak.Object{"jwt.credential.issuer": "kubernetes", "jwt.credential.sub": serviceAccount}},
	} {
		client["serviceAccountsEnabled"] = true
		check(t, r.keycloak.AddClient(t.Context(), client))
	}

	r.cluster = boot(t, r.keycloak.WithOAuthListener(kafka.Options{Nodes: 1, Users: application, Patience: time.Minute}, "sasls"))
	r.allow(t, application)
	r.rotateAssertion(t)
	return r
}

func (r *keycloakRig) allow(t *testing.T, user string) {
	check(t, r.cluster.Allow(t.Context(), kadm.NewACLs().Allow("User:"+user).AllowHosts().Topics("*").Groups("*").
		Clusters().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)))
}

func (r *keycloakRig) rotateAssertion(t *testing.T) {
	assertion := r.issuer.sign(t, r.keycloak.Realm(), time.Now(), assertionLifetime)
	r.assertions = append(r.assertions, assertion)
	oauthtest.ReplaceFile(t, r.assertionFile, assertion)
}

// config returns the settings of a proxy. credentials has keys of sasl.
func (r *keycloakRig) config(name, credentials string) string {
	return fmt.Sprintf("upstream: {bootstrap: [%q], tls: {enabled: true, ca: %q}}\n"+
		"kafka_client: {sasl: {mechanism: OAUTHBEARER, token_url: %q, %s}}\n"+
		"audit: {extra_sink: '{type: kafka, topic: audit-%s, create: {partitions: 1}}'}\n"+
		"policies: [{name: dlq, builtin: dlq, config: {create: {}}}]\n",
		r.cluster.At(kafka.SASLS), r.cluster.CAFile(), r.keycloak.TokenURL(), credentials, name)
}

func (r *keycloakRig) wantNoSecret(t *testing.T, output string) {
	t.Helper()
	if oauthtest.ContainsJWT(output) || strings.Contains(output, clientSecret) {
		t.Errorf("got a JWT or the client secret in:\n%s", output)
	}
	for _, assertion := range r.assertions {
		if piece := oauthtest.LeakedPiece(output, assertion); piece != "" {
			t.Errorf("got %q of an assertion in:\n%s", piece, output)
		}
	}
}

// validate returns the first group of a pattern that the output of "validate --online" must match.
func (r *keycloakRig) validate(t *testing.T, credentials, pattern string) string {
	t.Helper()
	program, err := gateway.Program()
	check(t, err)
	out, _ := exec.Command(program, "validate", "--online", "-c", write(t, r.config("trial", credentials))).CombinedOutput()
	r.wantNoSecret(t, string(out))
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if match == nil {
		t.Fatalf("validate with %s: got\n%s\nwant %s", credentials, out, pattern)
	}
	return match[1]
}

func (r *keycloakRig) wantClearErrors(t *testing.T) {
	assertionFor := func(audience string, issuedAt time.Time) string {
		return "client_assertion_file: " + write(t, r.issuer.sign(t, audience, issuedAt, time.Minute))
	}
	for credentials, pattern := range map[string]string{
		"client_id: secret, client_secret_file: " + write(t, "wrong"):           `credentials: (sasl.token_url gives no token: status 401.*)`,
		"client_id: no-audience, client_secret_file: " + write(t, clientSecret): `("invalid_token" for a token with iss "http.*", aud "account", exp .*)`,
		assertionFor("other", time.Now()):                                       `("invalid_client": ".*audience.*aud \["other"\].*)`,
		assertionFor(r.keycloak.Realm(), time.Now().Add(-time.Hour)):            `("invalid_client": ".+".*\(expired\))`,
	} {
		t.Log(r.validate(t, credentials, pattern))
	}
}

// queue is a topic and a group of one name, whose consumer rejects every record through a proxy of its own.
type queue struct {
	name     string
	proxy    *gateway.Gateway
	rejected int
}

func (r *keycloakRig) startQueue(t *testing.T, name, credentials string) *queue {
	r.rotateAssertion(t)
	r.allow(t, r.validate(t, credentials, `sub "([0-9a-f-]{36})"`)) // the proxy has no other ACL
	_, err := r.cluster.CreateTopic(t.Context(), name, 1)
	check(t, err)
	check(t, r.cluster.ShareGroup(t.Context(), name, nil))
	return &queue{name: name, proxy: proxy(t, gateway.Options{Brokers: 1}, r.config(name, credentials))}
}

// work rejects records until a time. It rotates the assertion in each round, unless the file is to expire.
func (r *keycloakRig) work(t *testing.T, queues []*queue, duration time.Duration, rotates bool) {
	login := kgo.SASL(plain.Auth{User: application, Pass: kafka.Password(application)}.AsMechanism())
	for end := time.Now().Add(duration); time.Now().Before(end); {
		if rotates {
			r.rotateAssertion(t)
		}
		for _, q := range queues {
			check(t, r.cluster.Produce(t.Context(), q.name, 1, recordsPerRound))
			consumer := deadletter.Consumer{Bootstrap: q.proxy.Bootstrap(), Group: q.name, Topic: q.name,
				Carrier: deadletter.OnShareAcknowledge, Opts: []kgo.Opt{login}}
			_, err := consumer.Settle(t.Context(), recordsPerRound)
			check(t, err)
			q.rejected += recordsPerRound
		}
		check(t, kafka.Sleep(t.Context(), 2*time.Second))
	}
}

// stored counts the rejected records that have a dead letter with their payload, and those that have an audit event.
func (r *keycloakRig) stored(t *testing.T, q *queue) (deadLetters, audited int) {
	readTopic := func(topic string) []*kgo.Record {
		records, err := deadletter.Read(t.Context(), r.cluster.InternalBootstrap(), topic)
		check(t, err)
		return records
	}

	withLetter, withEvent := map[string]bool{}, map[string]bool{}
	for _, record := range readTopic("dlq." + q.name) {
		if offset, _ := deadletter.Header(record, "__dlq.errors.offset"); len(record.Value) > 0 {
			withLetter[offset] = true
		}
	}
	for _, record := range readTopic("audit-" + q.name) {
		e, err := event.Parse(record.Value)
		check(t, err)
		if e.Type != "share.ack" || e.Verdict.State != "accepted" {
			continue
		}
		for _, asked := range e.Ack.Asked {
			for offset := asked.First; offset <= asked.Last && asked.Type == "reject"; offset++ {
				withEvent[fmt.Sprint(offset)] = true
			}
		}
	}
	return len(withLetter), len(withEvent)
}

func (r *keycloakRig) wantAllStored(t *testing.T, queues []*queue, phase string) {
	t.Helper()
	for _, q := range queues {
		testkit.Within(t, 3*time.Minute, "all dead letters and audit events of "+q.name+" "+phase, func() bool {
			r.rotateAssertion(t)
			check(t, kafka.Sleep(t.Context(), time.Second))
			deadLetters, audited := r.stored(t, q)
			return deadLetters == q.rejected && audited == q.rejected
		})
		t.Logf("%s, %s: each of %d Rejects has its dead letter and its audit event", phase, q.name, q.rejected)
	}
}

// wantBacklog shows that a fault has had an effect: the broker has ended the proxy's sessions.
func (r *keycloakRig) wantBacklog(t *testing.T, q *queue, phase, cause string) {
	t.Helper()
	deadLetters, audited := r.stored(t, q)
	t.Logf("%s, %s: %d dead letters and %d audited Rejects wait", phase, q.name, q.rejected-deadLetters, q.rejected-audited)
	if deadLetters == q.rejected || audited == q.rejected {
		t.Errorf("%s, %s: want both to wait", phase, q.name)
	}
	if log := q.proxy.Logs(10_000); !regexp.MustCompile(cause).MatchString(log) {
		t.Errorf("%s, %s: want %s in the log:\n%s", phase, q.name, cause, log)
	}
}

// Two proxies, one with a secret and one with an assertion, lose nothing while their tokens come and go.
func TestKeycloak(t *testing.T) {
	r := newKeycloakRig(t)
	r.wantClearErrors(t)
	asserting := r.startQueue(t, "assertion", "client_assertion_file: "+r.assertionFile)
	queues := []*queue{asserting, r.startQueue(t, "secret", "client_id: secret, client_secret_file: "+write(t, clientSecret))}

	r.work(t, queues, 4*tokenLifetime, true)
	r.wantAllStored(t, queues, "after four token lifetimes")

	check(t, r.keycloak.Stop())
	r.work(t, queues, 3*tokenLifetime, true)
	for _, q := range queues {
		r.wantBacklog(t, q, "without Keycloak", "gives no token: .*connection refused")
	}
	check(t, r.keycloak.Restart(t.Context()))
	r.work(t, queues, tokenLifetime, true)
	r.wantAllStored(t, queues, "after the outage")

	const clockSkew = 15 * time.Second // that Keycloak allows
	r.work(t, queues, assertionLifetime+clockSkew+3*tokenLifetime, false)
	r.wantBacklog(t, asserting, "with an expired assertion", `the assertion has .*\(expired\)`)
	r.work(t, queues, tokenLifetime, true)
	r.wantAllStored(t, queues, "after the renewal")

	for _, q := range queues {
		log := q.proxy.Logs(10_000)
		r.wantNoSecret(t, log+read(t, q.proxy.Audit))
		if strings.Contains(log, "unable to dial: unable to dial") {
			t.Errorf("%s: want each cause once in the log", q.name)
		}
		t.Logf("log of %s:\n%s", q.name, log)
	}
	t.Logf("rotations of the assertion: %d", len(r.assertions))
}
