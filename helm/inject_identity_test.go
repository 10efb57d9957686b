package helm

import (
	"strings"
	"testing"
)

const identityValues = "../cmd/ackproxy/internal/inject/testdata/values/identity.yaml"

func TestInjectProjectsAToken(t *testing.T) {
	for template, wantsToken := range map[string]bool{"policy": true, "live": true, "operator": true, "preflight": false} {
		t.Run(template, func(t *testing.T) {
			t.Parallel()
			out, diag, err := injected(t, "--values", identityValues, "--show-only", "templates/"+template+".yaml")
			if err != nil {
				t.Fatalf("%v\n%s", err, diag)
			}
			for _, text := range []string{"serviceAccountToken", `"https://keycloak.example.com/realms/kafka"`, "/secrets/identity"} {
				if strings.Contains(out, text) != wantsToken {
					t.Errorf("got\n%s\nwant %s in it: %t", out, text, wantsToken)
				}
			}
		})
	}
}

func TestInjectRefusesATokenThatNothingMounts(t *testing.T) {
	for _, section := range []string{"kafkaClient", "live.kafkaClient", "operator.kafkaClient"} {
		t.Run(section, func(t *testing.T) {
			t.Parallel()
			_, diag, err := injected(t, "--values", identityValues, "--set", section+".tokenAudience=")
			if want := " " + section + ".tokenAudience is missing"; err == nil || !strings.Contains(diag, want) {
				t.Errorf("got %v and %q, want the error %q", err, diag, want)
			}
		})
	}
}

func TestInjectRefusesAnOperatorTokenOfASharedAccount(t *testing.T) {
	for _, account := range []string{"", "default", "reader"} {
		t.Run("account="+account, func(t *testing.T) {
			t.Parallel()
			_, diag, err := injected(t, "--values", identityValues, "--set", "operator.serviceAccountName="+account)
			if want := "set operator.serviceAccountName"; err == nil || !strings.Contains(diag, want) {
				t.Errorf("got %v and %q, want the error %q", err, diag, want)
			}
		})
	}
}
