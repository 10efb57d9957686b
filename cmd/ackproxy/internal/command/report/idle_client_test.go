package report

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// slowInput is a log that takes its time.
type slowInput time.Duration

func (d slowInput) Read([]byte) (int, error) {
	time.Sleep(time.Duration(d))
	return 0, io.EOF
}

// While the log is read, the client of the brokers tries to refresh its metadata. The command does not wait for that.
func TestLongReadBesideUnreachableBrokers(t *testing.T) {
	unreachable := testkit.UnusedAddress(t)
	synctest.Test(t, func(t *testing.T) {
		in := io.MultiReader(strings.NewReader(healthy().String()), slowInput(10*time.Minute))
		var out, errs bytes.Buffer
		status := clitest.Execute([]string{"report", "--upstream", unreachable, "-"}, in, &out, &errs)
		if status != 0 || strings.Contains(errs.String(), "gave up waiting") {
			t.Errorf("got status %d, want 0 and a report\n%s%s", status, &out, &errs)
		}
		time.Sleep(time.Hour) // for the timers of the closed client
	})
}
