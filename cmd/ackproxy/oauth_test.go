package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/oauthtest"
)

// oauthRig is a broker with OAUTHBEARER, a token endpoint, and a valid assertion.
type oauthRig struct {
	broker    string
	provider  *oauthtest.Provider
	assertion string
	file      string // has the assertion
}

func newOAuthRig(t *testing.T) oauthRig {
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders"), kfake.SeedTopics(3, "audit", "audit.index"))
	oauthtest.EnableOAuth(broker)
	r := oauthRig{broker: broker.ListenAddrs()[0], provider: oauthtest.NewProvider(t)}
	r.assertion = oauthtest.Assertion(oauthtest.Issuer, time.Hour)
	r.file = clitest.ConfigFile(t, r.assertion)
	return r
}

// sasl returns the settings in YAML, with more keys.
func (r oauthRig) sasl(more string) string {
	return fmt.Sprintf("{mechanism: OAUTHBEARER, token_url: %q, client_assertion_file: %q, %s}", r.provider.URL, r.file, more)
}

func (r oauthRig) javaProperties() string {
	const oauthPackage = "org.apache.kafka.common.security.oauthbearer."
	return "bootstrap.servers=" + r.broker + "\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		"sasl.login.callback.handler.class=" + oauthPackage + "OAuthBearerLoginCallbackHandler\n" +
		"sasl.jaas.config=" + oauthPackage + "OAuthBearerLoginModule required;\n" +
		"sasl.oauthbearer.token.endpoint.url=" + r.provider.URL + "\nsasl.oauthbearer.assertion.file=" + r.file + "\n"
}

// wantOutput runs a command, which must print some texts, and no token.
func (r oauthRig) wantOutput(t *testing.T, args []string, status int, wants ...string) {
	t.Helper()
	result := clitest.InProcess(t, args...)
	out := result.Out + result.Err
	for _, want := range wants {
		if result.Status != status || !strings.Contains(out, want) || strings.Contains(out, "unable to dial") {
			t.Errorf("%q: got the exit code %d, want %d, %q and no blame on the network:\n%s", args, result.Status, status, want, out)
		}
	}
	for _, token := range append(r.provider.Tokens(), r.assertion) {
		if piece := oauthtest.LeakedPiece(out, token); piece != "" {
			t.Errorf("%q: got %q of a token in:\n%s", args, piece, out)
		}
	}
}

func TestCommandsWithAnAssertion(t *testing.T) {
	r := newOAuthRig(t)
	properties := clitest.ConfigFile(t, r.javaProperties())
	config := func(sasl string) string {
		return clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%q]}\n"+
			"audit: {sinks: [{type: kafka, topic: audit, cluster: {sasl: %s}}]}\n"+
			"policies: [{name: dlq, builtin: dlq, config: {cluster: {sasl: %[2]s}}}]", r.broker, sasl))
	}
	validate := func(args ...string) []string { return append([]string{"validate", "--online"}, args...) }
	const subject = `sub "` + oauthtest.Subject + `"`

	r.wantOutput(t, validate("--command-config", properties), 0, "OAuth token for kafka_client: "+subject,
		"only the brokers know the principal", "another claim", "identity pool")
	r.wantOutput(t, validate("--command-config", properties, "-o", "json"), 0, oauthtest.Subject, `"used_by"`)
	r.wantOutput(t, validate("--command-config", properties, "--from", "kafka:audit"), 0, subject)
	r.wantOutput(t, validate("-c", config(r.sasl(""))), 0, "audit sink kafka:audit: "+subject)
	r.wantOutput(t, []string{"dlq", "inspect", "--command-config", properties}, 0, "")
	r.wantOutput(t, []string{"init", "--command-config", properties}, 0, "token's sub")
	r.wantOutput(t, []string{"acls", "--role=proxy", "--principal=shop", "--topic=orders", "--group=g", "--user-config", properties},
		0, "token's sub", "validate --online")

	const claims = `"invalid_token" for a token with iss "` + oauthtest.Issuer + `", aud ["account"], exp `
	r.wantOutput(t, validate("-c", config(r.sasl("audience: account"))), 1, subject,
		"own credentials: SASL_AUTHENTICATION_FAILED: "+claims, "refuse the credentials: SASL_AUTHENTICATION_FAILED: "+claims)

	oauthtest.ReplaceFile(t, r.file, oauthtest.Assertion("other", time.Hour))
	r.wantOutput(t, validate("-c", config(r.sasl(""))), 1, "Invalid token audience")
	r.wantOutput(t, []string{"dlq", "inspect", "--command-config", properties}, 1, "Invalid token audience")
}

func TestOnlyInitDoesWithoutTheTokenFile(t *testing.T) {
	r := newOAuthRig(t)
	if err := os.Remove(r.file); err != nil {
		t.Fatal(err)
	}

	tokenFile := strings.Replace(r.javaProperties(), r.provider.URL, "file:"+r.file, 1)
	for _, text := range []string{r.javaProperties(), tokenFile} {
		properties := clitest.ConfigFile(t, text)
		r.wantOutput(t, []string{"init", "--command-config", properties}, 0, "warning", "needs this file", "Wrote ackproxy.yaml")
		r.wantOutput(t, []string{"validate", "--command-config", properties}, 2, "the file cannot be read")

		withoutStore := clitest.ConfigFile(t, text+"security.protocol=SASL_SSL\nssl.truststore.location=none.pem")
		r.wantOutput(t, []string{"init", "--command-config", withoutStore}, 2, "none.pem")
	}
}

// The chart's audit.cluster becomes audit.extra_sink.
func TestVariableInTheExtraSink(t *testing.T) {
	r := newOAuthRig(t)
	validate := func(sasl string) []string {
		return []string{"validate", "-c", clitest.ConfigFile(t, "audit: {extra_sink: '{type: kafka, topic: a, cluster: {sasl: "+sasl+"}}'}")}
	}
	r.wantOutput(t, validate(`{mechanism: OAUTHBEARER, token_file: "${FILE}"}`), 2, "${FILE} is not replaced", "write the file's path")
	r.wantOutput(t, validate(r.sasl(`client_id: "${ID}"`)), 0, "${ID} is not replaced")
}

func TestDeadLettersWaitForAValidAssertion(t *testing.T) {
	for name, policy := range map[string]string{"built in": "builtin: dlq", "stock plugin": "plugin: {stock: dlq}, timeout: 60s"} {
		t.Run(name, func(t *testing.T) {
			r := newOAuthRig(t)
			t.Setenv("AZURE_AUTHORITY_HOST", r.provider.URL)
			t.Setenv("AZURE_TENANT_ID", "tenant")
			t.Setenv("AZURE_CLIENT_ID", "shop")
			t.Setenv("AZURE_FEDERATED_TOKEN_FILE", r.file)
			oauthtest.ReplaceFile(t, r.file, oauthtest.Assertion(oauthtest.Issuer, -time.Hour))

			proxy := clitest.Start(t, "--upstream", r.broker, "--state", filepath.Join(t.TempDir(), "state"), "-c", clitest.ConfigFile(t,
				"kafka_client: {sasl: {mechanism: OAUTHBEARER, azure_scope: api://kafka/.default}}\n"+
					"audit: {sinks: [{type: kafka, topic: audit}]}\npolicies: [{name: dlq, "+policy+"}]"))
			proxy.AwaitLogLine("error", "Token is not active")

			ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
			defer cancel()
			rejectOneRecord(ctx, t, r.broker, proxy.Address)
			oauthtest.ReplaceFile(t, r.file, r.assertion)

			reader, err := kgo.NewClient(kgo.SeedBrokers(r.broker), kgo.ConsumeTopics("dlq.orders", "audit"))
			if err != nil {
				t.Fatal(err)
			}
			defer reader.Close()
			var hasDeadLetter, hasAuditEvent bool
			for !hasDeadLetter || !hasAuditEvent {
				reader.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
					hasDeadLetter = hasDeadLetter || (record.Topic == "dlq.orders" && string(record.Value) == "order")
					hasAuditEvent = hasAuditEvent || strings.Contains(string(record.Value), `"share.ack"`)
				})
				if ctx.Err() != nil {
					t.Fatalf("got a dead letter: %t, and an audit event: %t, want both", hasDeadLetter, hasAuditEvent)
				}
			}
		})
	}
}

// rejectOneRecord returns when the broker has confirmed a Reject that went through the proxy.
func rejectOneRecord(ctx context.Context, t *testing.T, broker, proxy string) {
	t.Helper()
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	results := make(chan error, 100)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(proxy), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, all kgo.ShareAckResults) { results <- all.Error() }))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()

	var records []*kgo.Record
	for len(records) == 0 { // a new group begins at the end of the topic
		if err := producer.ProduceSync(ctx, kgo.StringRecord("order")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		pollCtx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		records = consumer.PollFetches(pollCtx).Records()
		cancel()
	}

	records[0].Ack(kgo.AckReject)
	if err := consumer.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	if err := <-results; err != nil {
		t.Fatalf("the Reject has failed: %v", err)
	}
}
