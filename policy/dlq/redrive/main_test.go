package redrive

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.Parallelism(6)
	m.Run()
}
