package clientprops

import (
	"fmt"
	"strings"
	"testing"
)

const (
	javaAssertion    = javaFile + "sasl.jaas.config=" + oauthModule + " required;\n" + keyAssertionFile + "=/jwt\n"
	strimziAssertion = oauthHead + "sasl.login.callback.handler.class=" + strimziLoginHandler + "\n" +
		"sasl.jaas.config=" + oauthModule + ` required oauth.client.assertion.location="/jwt" ` +
		`oauth.token.endpoint.uri="` + endpoint + `" `
)

func TestRefusedAssertions(t *testing.T) {
	const handler = oauthHead + "sasl.login.callback.handler.class="
	for text, want := range map[string]string{
		javaAssertion + keySecret + "=SECRET":                                                         "remove one of them",
		javaFile + javaOptions + ";\n" + keyAssertionFile + "=/jwt":                                   "remove one of them",
		javaAssertion + "sasl.oauthbearer.assertion.private.key.file=/k":                              "assertion.private.key.file",
		javaAssertion + oauthPrefix + "jwt.retriever.class=" + oauthPackage + "JwtBearerJwtRetriever": "JwtBearerJwtRetriever",
		librdkafkaFile + keyAssertionFile + "=/jwt":                                                   "assertion.file",
		strimziAssertion + ";": "no client id",
		strimziAssertion + `oauth.client.id="a" oauth.client.assertion="SECRET";`:      "support oauth.client.assertion,",
		handler + "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler":         "GcpLoginCallbackHandler",
		handler + "com.example.AzureIdentityHandler":                                   "azure_scope",
		handler + "com.example.azure.Handler":                                          "azure_scope",
		javaAssertion + oauthPrefix + "jwt.retriever.class=com.example.AzureRetriever": "azure_scope",
	} {
		_, mistakes, _ := Parse("f", []byte(text), Overrides{})
		if len(mistakes) != 1 {
			t.Errorf("%q: got %v, want one mistake", text, mistakes)
			continue
		}

		got := fmt.Sprint(mistakes[0].Key, " ", mistakes[0].Problem, " ", mistakes[0].Hint)
		advisesAzure := strings.Contains(got, "azure_scope")
		if !strings.Contains(got, want) || strings.Contains(got, "SECRET") || advisesAzure != (want == "azure_scope") {
			t.Errorf("%q: got %q, want %q, no secret, and Azure only for its classes", text, got, want)
		}
	}
}

func TestStrimziPrefersItsSecretAndItsVariables(t *testing.T) {
	withSecret := parseLogin(t, strimziAssertion+`oauth.client.id="a" oauth.client.secret="s";`).OAuth
	if withSecret.AssertionFile != "" || withSecret.ClientSecret != "s" {
		t.Errorf("got %+v, want only the secret", withSecret)
	}

	asserting := parseLogin(t, strimziAssertion+`oauth.client.id="a";`).OAuth
	for _, variable := range []string{"OAUTH_CLIENT_ASSERTION_LOCATION", "OAUTH_CLIENT_ASSERTION_TYPE", "OAUTH_CLIENT_SECRET"} {
		lookup := func(name string) (string, bool) { return "other", name == variable }
		if got := asserting.OverridingVariable(lookup); got != variable {
			t.Errorf("got the overriding variable %q, want %s", got, variable)
		}
	}
}
