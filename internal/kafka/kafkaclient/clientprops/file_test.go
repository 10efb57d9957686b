package clientprops

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	head = "bootstrap.servers=a:1, SASL_SSL://b:2\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
	jaas = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"u\" "
)

func TestPasswords(t *testing.T) {
	for text, want := range map[string]string{
		jaas + `password="p";`:                          "p",
		jaas + "\\\n   password='p \"q\"' ; ":           `p "q"`,
		jaas + "\\\r\n\tpassword=\"p\";\r\n":            "p",
		jaas + `password=bare-word_1;`:                  "bare-word_1",
		jaas + `/* old */ password="a//b;#c=d"; // ok`:  "a//b;#c=d",
		jaas + `password="${HOME}";`:                    "${HOME}",
		jaas + `password="a\\\\b\\"c\\101";`:            `a\b"cA`,
		jaas + `password="a\qb";`:                       "aqb",
		jaas + `password="\u00e4";`:                     "ä",
		jaas + "password=\"\xe4\";":                     "ä",
		jaas + `password="ä";`:                          "Ã¤",
		"# comment \\\n" + jaas + `password="p";`:       "p",
		jaas + "password=old;\n" + jaas + "password=p;": "p",
		"sasl.username=u\nsasl.password=a\\n\"ä#${x} ":  `a\n"ä#${x}`,
		"sasl.password = p\\\nsasl.username=u":          `p\`,
		"client.id=\\u12\n" + jaas + "password=p;":      "p",
	} {
		file, mistakes, _ := Parse("f", []byte(head+text), Overrides{})
		if len(mistakes) > 0 {
			t.Errorf("%q: %v, want no mistake", text, mistakes[0])
			continue
		}
		if *file.SASL != (SASL{Mechanism: "PLAIN", Username: "u", Password: want}) ||
			!slices.Equal(file.Bootstrap, []string{"a:1", "b:2"}) {
			t.Errorf("%q: %+v at %v, want the password %q at a:1 and b:2", text, file.SASL, file.Bootstrap, want)
		}
	}
}

func TestMistakes(t *testing.T) {
	const good = head + jaas + "password=\"SECRET\";\n"
	for line, c := range map[string]struct {
		want     string
		solvedBy Overrides
	}{
		"sasl.mechanism=GSSAPI":                                    {"kafka_client: {sasl:", Overrides{SASL: true}},
		"sasl.mechanism=OAUTHBEARER":                               {"token_url", Overrides{SASL: true}},
		"sasl.login.class=a.B":                                     {"Java class", Overrides{SASL: true}},
		"enable.ssl.certificate.verification=false":                {"tls: {ca:", Overrides{CA: true}},
		"ssl.keystore.type=PKCS11":                                 {"tls: {cert:", Overrides{Certificate: true}},
		"ssl.crl.location=crl.pem":                                 {want: "does not support"},
		"ssl.enabled.protocols=TLSv1":                              {want: "TLS 1.2"},
		"ssl.key.location=key.pem":                                 {want: "belong together"},
		"security.protocol=SECRET":                                 {want: "SASL_SSL"},
		"bootstrap.servers=u:SECRET@a":                             {want: "HOST:PORT"},
		jaas + "\npassword=\"SECRET\";":                            {want: "backslash"},
		jaas + `password="a"SECRET";`:                              {want: "quote"},
		jaas + `password="\uSECRET";`:                              {want: "hexadecimal"},
		jaas + ";":                                                 {want: "password"},
		jaas + "password=\"${env:SECRET}\";\nconfig.providers=env": {want: "config provider"},
	} {
		_, mistakes, _ := Parse("f", []byte(good+line), Overrides{})
		if len(mistakes) != 1 {
			t.Errorf("%q: %v, want one mistake", line, mistakes)
			continue
		}

		m := mistakes[0]
		text := fmt.Sprint(m.Key, m.Problem, m.Hint)
		if m.Line != 5 || !strings.Contains(text, c.want) || strings.Contains(text, "SECRET") {
			t.Errorf("%q: line %d: %s, want line 5, %q and no secret", line, m.Line, text, c.want)
		}

		_, mistakes, _ = Parse("f", []byte(good+line), c.solvedBy)
		if c.solvedBy != (Overrides{}) && len(mistakes) > 0 {
			t.Errorf("%q with the advised YAML: %v, want no mistake", line, mistakes[0])
		}
	}
}

func TestValuesThatResembleJoinedLinesStillWork(t *testing.T) {
	store := filepath.Join(t.TempDir(), "ssl.truststore.password=#1")
	if err := os.WriteFile(store, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	const login = head + "sasl.username=u\nsasl.password=p\n"
	for _, text := range []string{
		login + "ssl.truststore.location=" + store,
		login + "ssl.truststore.location=/missing/env=prod/my key.pem",
		login + "sasl.password=ssl.key.password=a#b",
		login + "sasl.username=CN=a.b.c,OU=x#1",
		login + "sasl.username=key=orders",
		login + "sasl.username=team.shop.eu=1,token=api",
		head + "sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required " +
			`awsRoleArn="arn:aws:iam::1:role/key=orders" awsRoleSessionName="token=shop";`,
		login + "bootstrap.servers=kafka.info:9092 kafka-ssl.secret:9092",
		head + jaas + `password="p"tokenauth="false";`,
		librdkafkaFile + "sasl.oauthbearer.token.endpoint.url=" + endpoint + "?secret=a&x.y.z=1",
	} {
		if _, mistakes, warnings := Parse("f", []byte(text), Overrides{}); len(mistakes)+len(warnings) > 0 {
			t.Errorf("%q: got %v and %v, want neither a mistake nor a warning", text, mistakes, warnings)
		}
	}
}

func TestBrokersBeforeAJoinedLineServe(t *testing.T) {
	for _, rest := range []string{",\\\nssl.key.password=SECRET", ",\\\nssl.key.password = SECRET", " # SECRET"} {
		file, mistakes, warnings := Parse("f", []byte("bootstrap.servers=a:1,b"+rest), Overrides{})
		if len(mistakes) > 0 || len(warnings) != 1 || !slices.Equal(file.Bootstrap, []string{"a:1", "b:9092"}) {
			t.Errorf("%q: got %v, %v and %v, want two brokers and a warning", rest, file.Bootstrap, mistakes, warnings)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(head + jaas + "\\\n password=\"p\\\\1\";"))
	f.Add([]byte(head + "sasl.username=u\nsasl.password=p"))
	for _, text := range []string{javaFile + javaOptions + ";", strimziOptions + ";", librdkafkaFile, iamOptions + ";"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		file, mistakes, _ := Parse("f", data, Overrides{CA: true, Certificate: true})
		if len(mistakes) > 0 || file.SASL == nil || file.SASL.IAM != nil {
			return
		}

		isComplete := file.SASL.Username != "" && file.SASL.Password != ""
		if o := file.SASL.OAuth; o != nil {
			isComplete = o.TokenFile != "" || (o.TokenURL != "" && o.ClientID != "" && o.ClientSecret != "")
		}
		if !isComplete {
			t.Errorf("accepted %+v, want a mistake for incomplete credentials", file.SASL)
		}
	})
}

func TestUnusedCredentialsGetAWarning(t *testing.T) {
	for protocol, want := range map[string]int{"": 1, "PLAINTEXT": 1, "SSL": 1, "SASL_SSL": 0} {
		text := "security.protocol=" + protocol + "\nsasl.mechanisms=PLAIN\nsasl.username=u\nsasl.password=p\n"
		_, _, warnings := Parse("client.properties", []byte(text), Overrides{})
		if len(warnings) != want {
			t.Errorf("security.protocol=%s: got the warnings %v, want %d", protocol, warnings, want)
		}
	}
}

func TestDisabledHostNameCheckIsAWarning(t *testing.T) {
	_, mistakes, warnings := Parse("f", []byte("security.protocol=SSL\nssl.endpoint.identification.algorithm="),
		Overrides{})
	if len(mistakes) != 0 || len(warnings) != 1 || !strings.Contains(warnings[0].Hint, "server_name") {
		t.Errorf("got the mistakes %v and the warnings %v, want only a warning with server_name", mistakes, warnings)
	}
}

func TestRegistryKeysCannotBreakAFile(t *testing.T) {
	t.Parallel()
	const text = "schema.registry.url=http://registry\nbasic.auth.user.info=\\u\nschema.registry.ssl.truststore.location=a\\tb\n"
	if _, mistakes, warnings := Parse("client.properties", []byte(text), Overrides{}); len(mistakes)+len(warnings) > 0 {
		t.Errorf("got the mistakes %v and the warnings %v; want none", mistakes, warnings)
	}
}
