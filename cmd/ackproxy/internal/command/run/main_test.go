package run

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/audit"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/decode"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/dlq"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/explain"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/plugins"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/report"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/status"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/validate"
)

func TestMain(m *testing.M) {
	clitest.Main(m, New, dlq.New, explain.New, decode.New, plugins.New, audit.New, report.New, status.New, validate.New)
}
