package certs

import (
	"crypto/x509"
	"encoding/hex"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// cases reads a file that testdata/Kafka.java has written.
func cases(t *testing.T, file string) (lines [][]string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "//") {
			lines = append(lines, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
		}
	}

	if len(lines) < 12 {
		t.Fatalf("%s has %d cases, want at least 12", file, len(lines))
	}
	return lines
}

func TestSubjectsAreWrittenAsJavaDoes(t *testing.T) {
	for _, c := range cases(t, "testdata/subjects.txt") {
		der, err := hex.DecodeString(c[0])
		if err != nil {
			t.Fatal(err)
		}
		if name, err := formatSubjectLikeJava(der); err != nil || name != c[1] {
			t.Errorf("%s:\n got %q, %v\nwant %q", c[0], name, err, c[1])
		}
	}
}

func TestRulesDoWhatKafkaDoes(t *testing.T) {
	for _, c := range cases(t, "testdata/rules.txt") {
		got := "refused"
		if rules, err := ParseRules(c[0]); err == nil {
			for _, r := range rules {
				if name, ok := r.mapToPrincipalName(c[1]); ok {
					got = name
					break
				}
			}
		}

		if got != c[2] {
			t.Errorf("%s for %q: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestPrincipal(t *testing.T) {
	ca := certgen.NewCA("ca")
	uris := func(texts ...string) certgen.Option {
		return func(cert *x509.Certificate) {
			for _, text := range texts {
				uri, err := url.Parse(text)
				if err != nil {
					t.Fatal(err)
				}
				cert.URIs = append(cert.URIs, uri)
			}
		}
	}

	workload := ca.Client("x", uris("https://example.com/", "spiffe://prod/ns/shop/sa/orders")).Leaf
	short := `URI:spiffe:\/\/prod\/ns\/([^\/]+)\/sa\/([^\/]+)/$1.$2/U`
	for _, c := range []struct {
		rules []string
		cert  *x509.Certificate
		want  string
	}{
		{nil, ca.Client("alice").Leaf, "User:CN=alice"},
		{nil, nil, "User:ANONYMOUS"},
		{[]string{"RULE:^CN=(.*)$/$1/"}, ca.Client("alice").Leaf, "User:alice"},
		{[]string{"RULE:^CN=b$/b/", "RULE:^CN=a$/first/,DEFAULT"}, ca.Client("a").Leaf, "User:first"},
		{[]string{short, "DEFAULT"}, workload, "User:SHOP.ORDERS"},
		{[]string{short, "DEFAULT"}, ca.Client("alice").Leaf, "User:CN=alice"},
		{[]string{"URI"}, ca.Client("x", uris("spiffe://prod/a")).Leaf, "User:spiffe://prod/a"},
		{[]string{"URI"}, ca.Client("alice").Leaf, `error: no rule matches the certificate's subject "CN=alice"`},
		{
			[]string{"RULE:^CN=(.*)$/$1/"},
			ca.Client("admin\rx").Leaf,
			"error: the certificate's subject has a line break in it",
		},
	} {
		rules, err := ParseRules(c.rules...)
		if err != nil {
			t.Fatal(err)
		}
		got, err := rules.Principal(c.cert)
		if err != nil {
			got = "error: " + err.Error()
		}
		if got != c.want {
			t.Errorf("%q: got %s, want %s", c.rules, got, c.want)
		}
	}
}

func TestInvalidRules(t *testing.T) {
	for rule, want := range map[string]string{
		"CN=alice":                `"CN=alice" is not a rule (write DEFAULT, URI, RULE:pattern/replacement/`,
		"RULE:spiffe://a/b/":      `is not a rule`,
		"RULE:^CN=(?=a).*$/a/":    "the pattern ^CN=(?=a).*$ cannot be used: error parsing regexp: invalid or unsupported Perl syntax: `(?=` (lookahead",
		"RULE:[a-z&&[^b]]/a/":     `has "&&", which only Java supports`,
		"RULE:[a-c[x]]/a/":        `has "[", which only Java supports`,
		"RULE:(?U)a/a/":           `has "(?U", which only Java supports`,
		"RULE:^CN=(.*)$/$1$2/":    `the replacement names $2, but the pattern ^CN=(.*)$`,
		"RULE:^CN=(.*)$/${name}/": `the replacement names ${name}, but the pattern ^CN=(.*)$ has no such group`,
		"RULE:^CN=(.*)$/$1$/":     `the replacement has "$", but no group follows the $`,
	} {
		if _, err := ParseRules("DEFAULT", rule); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", rule, err, want)
		}
	}

	if _, err := ParseRules(`RULE:^CN=\[([^\]&]+)\]&&$/$1/`); err != nil {
		t.Error(err)
	}
}
