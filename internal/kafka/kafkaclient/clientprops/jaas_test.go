package clientprops

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnquotedValues(t *testing.T) {
	t.Parallel()
	const head = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		keyLoginHandler + "=" + oauthLoginHandler + "\n" + keyTokenURL + "=https://idp.example.com\n" +
		keyJAAS + "=" + oauthModule + " required "
	for options, want := range map[string]string{
		`clientId=shop clientSecret=first`:                             "",
		`clientSecret=first clientId=shop scope=read`:                  "",
		`clientId=shop clientSecret=first second=third`:                "without quotes",
		`clientId=shop clientSecret = first second="third" fourth=5`:   "without quotes",
		`clientId=shop "clientSecret"=/* new */first second=third`:     "without quotes",
		`clientId=shop clientSecrt=first second=third`:                 "clientSecrt",
		`clientId=shop typo="a" clientSecret=first second=third`:       "typo",
		`clientSecret="first" clientId=shop typo=a`:                    "typo",
		`clientSecret="a" ssl.truststore.password=first second=third `: "without quotes",
	} {
		file, mistakes, warnings := Parse("client.properties", []byte(head+options+";"), Overrides{})
		var printed string
		for _, m := range append(mistakes, warnings...) {
			printed += fmt.Sprintln(m.Key, m.Problem, m.Hint)
		}

		if !strings.Contains(printed, want) || (want == "" && (printed != "" || file.SASL.OAuth.ClientSecret != "first")) {
			t.Errorf("%s: got %q, want %q", options, printed, want)
		}
		for _, part := range []string{"first", "second", "third", "fourth"} {
			if strings.Contains(printed, part) {
				t.Errorf("%s: got %q, want no part of the secret", options, printed)
			}
		}
	}
}
