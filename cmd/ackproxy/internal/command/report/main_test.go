package report

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	countLimits.IdleTimeout = clitest.Timeout
	clitest.Main(m, New)
}
