package inject

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, New) }
