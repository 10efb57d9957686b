package incidents

import (
	"testing"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestIncidents is one seed of "make incidents", on the embedded broker.
func TestIncidents(t *testing.T) {
	testenv.Needs(t, "a build of ackproxy, and half a minute")
	r, err := RunPatiently(t.Context(), t.TempDir(), 1, func() (*kafka.Cluster, error) { return nil, nil })
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	for _, problem := range append(r.Problems(), r.Disturbed...) {
		t.Error(problem)
	}
}
