package validate

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
)

func TestMain(m *testing.M) { clitest.Main(m, New, run.New) }
