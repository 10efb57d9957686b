package kafkaclient

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// loginKind has the parts of a valid properties file, whose order does not matter. Each SECRET becomes a new secret.
type loginKind struct {
	lines   []string // key=value
	module  string
	options []string // name=value, for sasl.jaas.config
}

func loginKinds(caFile, tokenFile string) map[string]loginKind {
	const (
		oauthModule = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
		handler     = "sasl.login.callback.handler.class="
		java        = handler + "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
		strimzi     = handler + "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
		oauth       = "sasl.mechanism=OAUTHBEARER"
		tokenURL    = "sasl.oauthbearer.token.endpoint.url="
	)
	forJava := func(lines ...string) []string {
		return append(lines, "ssl.truststore.location="+caFile, "ssl.truststore.password=SECRET")
	}
	forLibrdkafka := func(lines ...string) []string {
		return append(lines, "ssl.ca.location="+caFile, "ssl.key.password=SECRET")
	}

	return map[string]loginKind{
		"Java, SCRAM": {
			lines:   forJava("sasl.mechanism=SCRAM-SHA-512"),
			module:  "org.apache.kafka.common.security.scram.ScramLoginModule",
			options: []string{"username=shop", "password=SECRET"},
		},
		"Java, OAuth": {
			lines:  forJava(oauth, java, tokenURL+"https://idp.example.com"),
			module: oauthModule,
			options: []string{"clientId=shop", "clientSecret=SECRET", "scope=kafka", "ssl.truststore.location=" + caFile,
				"ssl.truststore.password=SECRET"},
		},
		"Java, assertion": {
			lines:   forJava(oauth, java, tokenURL+"https://idp.example.com", "sasl.oauthbearer.assertion.file="+tokenFile),
			module:  oauthModule,
			options: []string{"clientId=shop", "ssl.truststore.location=" + caFile, "ssl.truststore.password=SECRET"},
		},
		"Strimzi, assertion": {
			lines:  forJava(oauth, strimzi),
			module: oauthModule,
			options: []string{"oauth.client.id=shop", "oauth.client.assertion.location=" + tokenFile,
				"oauth.client.assertion.type=urn:ietf:params:oauth:client-assertion-type:jwt-spiffe",
				"oauth.ssl.truststore.password=SECRET", "oauth.token.endpoint.uri=https://idp.example.com",
				"oauth.ssl.truststore.location=" + caFile},
		},
		"Java, token file": {
			lines:  forJava(oauth, java, tokenURL+"file:"+tokenFile),
			module: oauthModule,
		},
		"Strimzi": {
			lines:  forJava(oauth, strimzi),
			module: oauthModule,
			options: []string{"oauth.client.id=shop", "oauth.client.secret=SECRET",
				"oauth.ssl.truststore.password=SECRET", "oauth.token.endpoint.uri=https://idp.example.com",
				"oauth.ssl.truststore.location=" + caFile},
		},
		"Strimzi, token file": {
			lines:   forJava(oauth, strimzi),
			module:  oauthModule,
			options: []string{"oauth.access.token.location=" + tokenFile, "oauth.client.secret=SECRET"},
		},
		"IAM": {
			lines:   forJava("sasl.mechanism=AWS_MSK_IAM"),
			module:  "software.amazon.msk.auth.iam.IAMLoginModule",
			options: []string{"awsRoleArn=arn:aws:iam::1:role/r", "awsRoleExternalId=SECRET", "awsStsRegion=eu-west-1"},
		},
		"librdkafka, PLAIN": {
			lines: forLibrdkafka("sasl.mechanisms=PLAIN", "sasl.username=shop", "sasl.password=SECRET"),
		},
		"librdkafka, OAuth": {
			lines: forLibrdkafka(oauth, "sasl.oauthbearer.method=oidc", tokenURL+"https://idp.example.com",
				"sasl.oauthbearer.client.id=shop", "sasl.oauthbearer.client.secret=SECRET", "https.ca.location="+caFile),
		},
	}
}

func pick(random *rand.Rand, choices ...string) string { return choices[random.IntN(len(choices))] }

func shuffled(random *rand.Rand, parts []string) []string {
	parts = slices.Clone(parts)
	random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return parts
}

// randomSecret is shaped like a name, like base64, or like a generated password.
func randomSecret(random *rand.Rand) string {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	alphabet := letters + pick(random, "", "", "+/", "._-~", " =;:,#'")
	secret := pick(random, "A", "clientQ", "awsKey", "oauth.")
	for range 20 {
		secret += string(alphabet[random.IntN(len(alphabet))])
	}
	return secret + pick(random, "z", "=", "==", "=z")
}

// randomFile returns a valid file, and its secrets.
func (k loginKind) randomFile(random *rand.Rand) (text string, secrets []string) {
	lines := append([]string{
		"security.protocol=SASL_SSL", "basic.auth.user.info=SECRET", "# the old password=SECRET",
		"bootstrap.servers=" + pick(random, "a:9092", "a", "a:9092,b", "a:9092,"),
	}, k.lines...)
	if k.module != "" {
		jaas := "sasl.jaas.config=" + k.module + " required"
		for _, option := range shuffled(random, k.options) {
			name, value, _ := strings.Cut(option, "=")
			jaas += pick(random, " ", " \\\n  ") + name + `="` + value + `"`
		}
		lines = append(lines, jaas+";")
	}

	for _, line := range shuffled(random, lines) {
		text += strings.Replace(line, "=", pick(random, "=", "=", " = ", ": "), 1) + "\n"
	}
	for strings.Contains(text, "SECRET") {
		secrets = append(secrets, randomSecret(random))
		text = strings.Replace(text, "SECRET", secrets[len(secrets)-1], 1)
	}
	return text, secrets
}

// slipsOf returns a text with each single slip, and with each pair of quotes doubled or lost.
func slipsOf(text string) (all []string) {
	for i, character := range text {
		before, after := text[:i], text[i+1:]
		switch character {
		case '"':
			all = append(all, before+after, before+`""`+after, before+`\"`+after, before+`\\"`+after,
				before+`""`+strings.Replace(after, `"`, `""`, 1), before+strings.Replace(after, `"`, "", 1))
		case '\n':
			all = append(all, before+after, before+" "+after, before+"\\\n"+after, before+" \\\n"+after,
				strings.TrimSuffix(before, `\`)+"\n"+after)
		}
	}
	return all
}

// printableText returns all that a command may print about a file: its errors, and the values that messages repeat.
func printableText(text string) (printed string, isValid bool) {
	file, mistakes, warnings := clientprops.Parse("client.properties", []byte(text), clientprops.Overrides{})
	printed = fmt.Sprintln(clientprops.Bootstrap([]byte(text)))
	for _, m := range slices.Concat(mistakes, warnings) {
		printed += fmt.Sprintln(m.Key, m.Problem, m.Hint)
	}
	if len(mistakes) > 0 {
		return printed, false
	}

	if login := file.SASL; login != nil {
		printed += fmt.Sprintln(login.Username)
		if iam := login.IAM; iam != nil { // only a test without a network may load AWS's settings
			printed += fmt.Sprintln(iam.Profile, iam.RoleARN, iam.SessionName, iam.STSRegion)
			file.SASL = nil
		} else if login.OAuth != nil {
			if address, err := url.Parse(login.OAuth.TokenURL); err == nil {
				printed += fmt.Sprintln(address.Host)
			}
		}
	}

	err := (&Defaults{Bootstrap: []string{"a:9092"}, Properties: file}).Check()
	return printed + fmt.Sprint(err), err == nil
}

func TestSlipsPrintNoSecret(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	const filesPerKind, forbiddenRun = 4, 8
	caFile := writeFile(t, string(certgen.NewCA("test").Cert))
	for name, kind := range loginKinds(caFile, writeFile(t, "token")) {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(filesPerKind) {
				text, secrets := kind.randomFile(rand.New(rand.NewPCG(seed, uint64(len(name)))))
				if printed, isValid := printableText(text); !isValid {
					t.Fatalf("seed %d: got %s, want no error for\n%s", seed, printed, text)
				}

				for _, slip := range slipsOf(text) {
					printed, _ := printableText(slip)
					for _, secret := range secrets {
						for i := range len(secret) - forbiddenRun + 1 {
							if strings.Contains(printed, secret[i:i+forbiddenRun]) {
								t.Fatalf("seed %d: got %s, want no part of %q, for\n%s", seed, printed, secret, slip)
							}
						}
					}
				}
			}
		})
	}
}
