package plugins

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/validate"
)

func TestMain(m *testing.M) { clitest.Main(m, New, run.New, validate.New) }
