package dlq

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.Parallelism(6)
	routeVirtualHost()
	m.Run()
}
