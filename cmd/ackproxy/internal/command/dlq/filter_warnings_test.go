package dlq

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestFilterThatIsARegularExpression(t *testing.T) {
	broker := clitest.Cluster(t)
	for filter, want := range map[string]bool{
		"topic=orders-.*": true, `group!=^billing-\d+$`: true, "message=.*timeout.*": true, "key=a[0-9]+": true,
		"topic=pay.*": false, "topic=orders-[0-9]": false, `key=a\[0-9\]`: false, "template=a .* b-.*": false,
	} {
		r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", broker, "--filter", filter)
		if strings.Contains(r.Err, "looks like a regular expression") != want || r.Status != 0 {
			t.Errorf("%s: got %+v, want status 0, and a warning: %v", filter, r, want)
		}
	}
}
