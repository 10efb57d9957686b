package helm

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const pageValues = "--values=golden/inject/values/page.yaml"

func renderPage(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	return injected(t, append([]string{pageValues}, args...)...)
}

// setPage turns values below deadLetterPage, separated by spaces, into flags of Helm.
func setPage(values string) (flags []string) {
	for value := range strings.FieldsSeq(values) {
		flags = append(flags, "--set=deadLetterPage."+value)
	}
	return flags
}

func TestPageRefusesValues(t *testing.T) {
	testenv.Needs(t, "Helm")
	for values, want := range map[string]string{
		"login.emailDomains=null":              "say who may open the page",
		"login.emailDomains={example.com,*}":   "say who may open the page",
		`login.emailDomains={example.com\,*}`:  "emailDomains", // oauth2-proxy would split it
		"login.issuer=":                        "login.issuer is missing",
		"login.image=":                         "login.image is missing",
		"login.url=http://letters.example.com": "write https://HOST",
		"login.emailDomain=example.com":        "emailDomain",
		"readOnly=true":                        "cannot be used together",
		"kafkaClient.secret=":                  "needs the brokers",
		"kafkaClient.tokenAudience=kafka":      "set deadLetterPage.serviceAccountName",
		"cluster.sasl.username=u":              "set deadLetterPage.secret",
		"schemaRegistry=https://u:p@registry":  "would show its password",

		"enabled=true,kafkaClient.secret=ackproxy-dlq-ui":           "also given to the sidecars",
		"enabled=true,envFrom[0].secretRef.name=dead-letters-login": "login.secret is also given to the sidecars",
		"enabled=true,operator.kafkaClient.secret=ackproxy-dlq-ui":  "also given to the operator",
		"enabled=true,scheduler.kafkaClient.secret=ackproxy-dlq-ui": "also given to the scheduler",
	} {
		if _, diag, err := renderPage(t, setPage(values)...); err == nil || !strings.Contains(diag, want) {
			t.Errorf("%s: got %v and %q, want a refusal with %q", values, err, diag, want)
		}
	}
}

func TestPageTakesValues(t *testing.T) {
	testenv.Needs(t, "Helm")
	for values, wants := range map[string][]string{
		"allowEdit=false readOnly=true to=again topics={dlq.a,dlq.b} reread={a} ignoreGroups={mail} schemaRegistry=http://r:8081": {
			`"--read-only","--to=again","--schema-registry=http://r:8081","--topic=dlq.a","--topic=dlq.b","--reread=a",` +
				`"--ignore-groups=\"mail\""]`,
		},
		"login.emailDomains=null login.groups={support} login.provider.scope=openid login.extraArgs={--cookie-expire=1h}": {
			"--email-domain=*", "allowedGroups:\n        - support", "scope: openid", "--cookie-expire=1h",
		},
		"kafkaClient.secret= secret=own cluster.bootstrap={k:1} cluster.sasl.mechanism=PLAIN cluster.sasl.username=u": {
			"/secrets/deadLetterPage/password", "mountPath: /secrets/deadLetterPage\n              name: deadletterpage\n",
		},
		"enabled=true,deadLetters.config.retry.to=again": {`\"retry\":{\"to\":\"again\"}`},
	} {
		out, diag, err := renderPage(t, setPage(values)...)
		for _, want := range wants {
			if err != nil || !strings.Contains(out, want) {
				t.Errorf("%s: got %v %s and\n%s\nwant %q", values, err, diag, out, want)
			}
		}
	}
}

func TestOperatorsLoginForTheAuditTopicIsNotForDeadLetters(t *testing.T) {
	testenv.Needs(t, "Helm")
	out, diag, err := renderPage(t, "--set=deadLetterPage.enabled=false,operator.enabled=true,operator.cluster.bootstrap={audit:9093}",
		"--set-json=operator.cluster.tls={}", "--show-only=templates/operator.yaml")
	if err != nil || strings.Contains(out, "ACKPROXY_EXTRA_POLICY") {
		t.Errorf("got %v %s and\n%s\nwant no dlq policy", err, diag, out)
	}
}

func TestTeamReleaseHasNoPage(t *testing.T) {
	testenv.Needs(t, "Helm")
	out, diag, err := renderPage(t, "--values=../deploy/kubernetes/team-values.yaml")
	if err != nil || strings.Contains(out, "ackproxy-dlq-ui") {
		t.Errorf("got %v %s and\n%s\nwant nothing of the platform's page", err, diag, out)
	}
}
