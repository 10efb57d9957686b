package setup

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

func TestPrincipalOfATokenIsAPlaceholder(t *testing.T) {
	cluster := kafkaclient.Cluster{SASL: &kafkaclient.SASL{Mechanism: "OAUTHBEARER"}}
	if got := aclsCommand(roleProxy, "client.properties", cluster, scope{}); !strings.Contains(got, "--principal User:NAME ") {
		t.Errorf("got %q, want the principal User:NAME", got)
	}
}
