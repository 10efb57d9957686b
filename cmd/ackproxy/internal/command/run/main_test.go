package run

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/decode"
)

func TestMain(m *testing.M) { clitest.Main(m, New, decode.New) }
