package clientprops

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

const (
	oauthHead = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
	endpoint  = "https://idp.example.com/token"

	javaFile = oauthHead + "sasl.login.callback.handler.class=" + oauthLoginHandler + "\n" +
		"sasl.oauthbearer.token.endpoint.url=" + endpoint + "\n"
	javaOptions = "sasl.jaas.config=" + oauthModule + ` required clientId="shop" clientSecret="SECRET" `

	strimziOptions = oauthHead + "sasl.login.callback.handler.class=" + strimziLoginHandler + "\n" +
		"sasl.jaas.config=" + oauthModule + ` required oauth.client.id="shop" oauth.client.secret="SECRET" ` +
		`oauth.token.endpoint.uri="` + endpoint + `" `

	librdkafkaFile = oauthHead + "sasl.oauthbearer.method=OIDC\nsasl.oauthbearer.client.id=shop\n" +
		"sasl.oauthbearer.client.secret=SECRET\nsasl.oauthbearer.token.endpoint.url=" + endpoint + "\n"

	iamOptions = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n" +
		"sasl.client.callback.handler.class=" + iamClientHandler + "\n" +
		"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required "
)

func parseLogin(t *testing.T, text string) *SASL {
	t.Helper()
	file, mistakes, _ := Parse("f", []byte(text), Overrides{})
	if len(mistakes) > 0 {
		t.Fatalf("got the mistake %v, want none", mistakes[0])
	}
	return file.SASL
}

func TestOAuthForms(t *testing.T) {
	scope := url.Values{"scope": {"read write"}}
	cloud := map[string]string{"logicalCluster": "lkc-1", "identityPoolId": "pool-1"}
	for name, c := range map[string]struct {
		text   string
		change func(*OAuth)
	}{
		"Kafka 3": {javaFile + javaOptions + `scope="read write";`, func(o *OAuth) { o.Form = scope }},
		"Kafka 4, whose keys win": {
			javaFile + javaOptions + ";\nsasl.oauthbearer.client.credentials.client.id=new\nsasl.oauthbearer.scope=read%20write\n" +
				"sasl.oauthbearer.jwt.retriever.class=" + oauthPackage + "ClientCredentialsJwtRetriever",
			func(o *OAuth) { o.ClientID, o.Form = "new", scope },
		},
		"Confluent": {
			strings.Replace(javaFile, oauthLoginHandler, securedLoginHandler, 1) + javaOptions +
				"\\\n extension_logicalCluster='lkc-1' extension_identityPoolId='pool-1';",
			func(o *OAuth) { o.Extensions = cloud },
		},
		"an audience in the scope": {
			javaFile + javaOptions + `scope="a&audience=b";`,
			func(o *OAuth) { o.Form = url.Values{"scope": {"a"}, "audience": {"b"}} },
		},
		"URL-encoded": {
			javaFile + javaOptions + "scope=\"a&b\";\nsasl.oauthbearer.header.urlencode=true",
			func(o *OAuth) { o.Form, o.EncodesCredentials = url.Values{"scope": {"a&b"}}, true },
		},
		"only the option verifies the endpoint": {
			javaFile + javaOptions + "ssl.truststore.location=\"/idp.p12\";\nssl.truststore.location=/brokers.p12",
			func(o *OAuth) { o.CA.Path = "/idp.p12" },
		},
		"Java's token file": {
			javaFile + javaOptions + ";\nsasl.oauthbearer.token.endpoint.url=file:///run/token",
			func(o *OAuth) { *o = OAuth{TokenFile: "/run/token"} },
		},
		"Strimzi": {
			strimziOptions + `oauth.scope="a&b" oauth.audience="kafka" oauth.sasl.extension.pool="1" ` +
				`oauth.ssl.truststore.location="/idp.p12" oauth.username.claim="preferred_username";`,
			func(o *OAuth) {
				o.Form = url.Values{"scope": {"a&b"}, "audience": {"kafka"}}
				o.Extensions, o.CA.Path = map[string]string{"pool": "1"}, "/idp.p12"
			},
		},
		"Strimzi's token file wins": {
			strimziOptions + `oauth.access.token.location="/run/token";`,
			func(o *OAuth) { *o = OAuth{TokenFile: "/run/token"} },
		},
		"librdkafka": {
			librdkafkaFile + "sasl.oauthbearer.scope=read write\nhttps.ca.location=/idp.pem\n" +
				"sasl.oauthbearer.extensions=logicalCluster=lkc-1,identityPoolId=pool-1",
			func(o *OAuth) { o.Form, o.Extensions, o.CA.Path = scope, cloud, "/idp.pem" },
		},
		"librdkafka's later alias, without escapes": {
			librdkafkaFile + `sasl.oauthbearer.client.credentials.client.secret=a\n`,
			func(o *OAuth) { o.ClientSecret = `a\n` },
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := OAuth{TokenURL: endpoint, ClientID: "shop", ClientSecret: "SECRET"}
			c.change(&want)

			got := *parseLogin(t, c.text).OAuth
			want.MayEncodeCredentials = name == "Strimzi"
			got.Source, got.CA.Place, got.CASetting, got.strimziOptions = Place{}, Place{}, "", nil
			if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestIAMForms(t *testing.T) {
	overOAuth := "security.protocol=SASL_SSL\n" + strings.Join(IAMOverOAuthBearer(), "\n")
	for text, want := range map[string]IAM{
		iamOptions + ";": {},
		overOAuth:        {},
		iamOptions + `awsProfileName="team" awsDebugCreds=true;`:           {Profile: "team"},
		strings.Replace(overOAuth, ";", ` awsProfileName="team";`, 1):      {Profile: "team"},
		iamOptions + `awsProfileName="team" awsAddDefaultProviders=false;`: {Profile: "team", OnlyProfile: true},
		iamOptions + `awsRoleArn="arn:r" awsAddDefaultProviders="false";`:  {RoleARN: "arn:r", SessionName: iamSessionName},
		iamOptions + `awsRoleArn="arn:r" awsRoleSessionName=s awsRoleExternalId=x awsStsRegion="eu-west-2";`: {
			RoleARN: "arn:r", SessionName: "s", ExternalID: "x", STSRegion: "eu-west-2",
		},
	} {
		login := parseLogin(t, text)
		got := *login.IAM
		got.Mechanism = Place{}
		if !reflect.DeepEqual(got, want) || login.Mechanism != oauthBearer || !UsesIAM([]byte(text)) {
			t.Errorf("%q: got %+v with %s, want %+v with OAUTHBEARER", text, got, login.Mechanism, want)
		}
	}
}

func TestOtherIdentitiesAreRefusedByName(t *testing.T) {
	const java = javaFile + javaOptions + ";\n"
	for text, want := range map[string]string{
		java + "sasl.oauthbearer.assertion.file=/jwt":                         "assertion.file",
		java + "sasl.oauthbearer.assertion.claim.iss=me":                      "assertion.claim.iss",
		java + "sasl.oauthbearer.jwt.retriever.class=a.JwtBearerJwtRetriever": "a.JwtBearerJwtRetriever",
		java + "sasl.oauthbearer.unheard.of=SECRET":                           "unheard.of",
		java + "sasl.oauthbearer.assertion.private.key.pem=SECRET":            "assertion.private.key.pem",
		javaFile + javaOptions + `oauth.refresh.token="SECRET";`:              "oauth.refresh.token",
		strimziOptions + `oauth.refresh.token=""SECRET="";`:                   "oauth.refresh.token",
		java + "sasl.login.callback.handler.class=com.example.Azure":          "com.example.Azure",
		java + "sasl.client.callback.handler.class=com.example.Client":        "com.example.Client",
		java + "sasl.login.class=com.example.Login":                           "com.example.Login",
		java + "sasl.login.callback.handler.class=":                           "unsigned token",
		java + "sasl.oauthbearer.scope=a&grant_type=password":                 "scope",
		javaFile: "sasl.jaas.config is missing",
		javaFile + javaOptions + `ssl.keystore.location="/k" audience="SECRET";`:    "audience, ssl.keystore.location",
		javaFile + javaOptions + `"SECRET x"=1;`:                                    "invalid name",
		javaFile + "sasl.jaas.config=" + oauthModule + ` required clientId="a";`:    "no client secret",
		strimziOptions + `oauth.refresh.token="SECRET";`:                            "oauth.refresh.token",
		strimziOptions + `oauth.access.token="SECRET";`:                             "oauth.access.token",
		strimziOptions + `oauth.password.grant.username="u";`:                       "oauth.password.grant.username",
		strimziOptions + `oauth.client.assertion="SECRET";`:                         "oauth.client.assertion",
		strimziOptions + `oauth.client.credentials.grant.type="x";`:                 "grant.type",
		librdkafkaFile + "sasl.oauthbearer.grant.type=urn:jwt-bearer":               "grant.type",
		librdkafkaFile + "sasl.oauthbearer.metadata.authentication.type=azure_imds": "metadata.authentication.type",
		librdkafkaFile + "sasl.oauthbearer.assertion.private.key.pem=SECRET":        "assertion.private.key.pem",
		librdkafkaFile + "sasl.oauthbearer.extensions=SECRET":                       "without a value",
		librdkafkaFile + "sasl.oauthbearer.method=default":                          "unsigned token",
		iamOptions + `awsRoleArn="r" awsRoleSecretAccessKey="SECRET";`:              "awsRoleSecretAccessKey",
		iamOptions + `awsRoleArn="r" awsProfileName="p";`:                           "both awsProfileName and awsRoleArn",
		iamOptions + `awsRoleArn=arn:aws:iam::1:role/x;`:                            "slash outside quotes",
		iamOptions + `awsProfileName="";`:                                           "is empty",
		iamOptions + `awsAddDefaultProviders=false;`:                                "awsAddDefaultProviders",
		iamOptions + ";\nsasl.client.callback.handler.class=com.example.Vault":      "com.example.Vault",
	} {
		_, mistakes, _ := Parse("f", []byte(text), Overrides{AreImpossible: true})
		if len(mistakes) != 1 {
			t.Errorf("%q: got %v, want one mistake", text, mistakes)
			continue
		}

		m := mistakes[0]
		message := fmt.Sprint(m.Key, " ", m.Problem, " ", m.Hint)
		if !strings.Contains(message, want) || strings.Contains(message, "SECRET") || strings.Contains(message, "YAML") ||
			m.Line == 0 || m.Hint == "" {
			t.Errorf("%q: line %d: %s\nwant a line, %q, a hint without YAML, and no secret", text, m.Line, message, want)
		}

		file, mistakes, _ := Parse("f", []byte(text), Overrides{SASL: true})
		if len(mistakes) > 0 || file.SASL != nil {
			t.Errorf("%q with kafka_client.sasl: got %v and %+v, want the file's SASL keys unread", text, mistakes, file.SASL)
		}
	}
}

func TestSettingsThatTheClientIgnoresAreIgnored(t *testing.T) {
	const java = javaFile + javaOptions
	for _, text := range []string{
		java + ";\nsasl.oauthbearer.client.id=other\nsasl.oauthbearer.client.secret=other",
		java + ";\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.extensions=a=b",
		java + `oauth.client.id="other" oauth.access.token.location="/t" oauth.jwks.endpoint.uri="u" username="u";`,
		strimziOptions + `oauth.jwks.endpoint.uri="u" oauth.valid.issuer.uri="u" oauth.check.audience=true;`,
		strimziOptions + `oauth.introspection.endpoint.uri="u" oauth.custom.claim.check="@.a.b.c == 1";`,
		strimziOptions + `clientId="other" clientSecret="other" scope="other" extension_a="b";`,
	} {
		got := parseLogin(t, text).OAuth
		hasExtras := len(got.Form) > 0 || len(got.Extensions) > 0 || got.TokenFile != ""
		if got.ClientID != "shop" || got.ClientSecret != "SECRET" || got.TokenURL != endpoint || hasExtras {
			t.Errorf("%q: got %+v, want only the client shop at %s", text, got, endpoint)
		}
	}
}

func TestAdviceForUnknownSettingsIncludesRemovingThem(t *testing.T) {
	for _, text := range []string{
		javaFile + javaOptions + ";\nsasl.oauthbearer.colour=red",
		javaFile + javaOptions + `colour="red";`,
		strimziOptions + `oauth.colour="red";`,
		librdkafkaFile + "sasl.oauthbearer.colour=red",
		iamOptions + `colour="red";`,
	} {
		_, mistakes, _ := Parse("f", []byte(text), Overrides{})
		if len(mistakes) != 1 || !strings.Contains(mistakes[0].Key+mistakes[0].Problem, "colour") ||
			!strings.Contains(mistakes[0].Hint, "remove it") {
			t.Errorf("%q: got %v, want one mistake that names the setting, and advises to remove it", text, mistakes)
		}
	}
}

func TestStrimziVariables(t *testing.T) {
	for _, c := range []struct{ text, name, value, want string }{
		{strimziOptions + ";", "OAUTH_CLIENT_ID", "other", "OAUTH_CLIENT_ID"},
		{strimziOptions + ";", "OAUTH_REFRESH_TOKEN", "t", "OAUTH_REFRESH_TOKEN"},
		{strimziOptions + ";", "OAUTH_CLIENT_ID", "shop", ""},
		{librdkafkaFile, "OAUTH_CLIENT_ID", "other", ""},
	} {
		lookupEnv := func(name string) (string, bool) { return c.value, name == c.name }
		if got := parseLogin(t, c.text).OAuth.OverridingVariable(lookupEnv); got != c.want {
			t.Errorf("with %s=%s: got the variable %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
