package topology

import (
	"errors"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// A broker closes the connection for a version that it lacks. The probe would take that for a demand to log in.
func TestProbeAsksOnlyInACommonVersion(t *testing.T) {
	t.Parallel()
	ours := codec.MaxVersion(codec.KeyMetadata)
	for name, offered := range map[string]kmsg.ApiVersionsResponseApiKey{
		"an empty range":      {ApiKey: codec.KeyMetadata, MinVersion: 1, MaxVersion: 0},
		"only newer versions": {ApiKey: codec.KeyMetadata, MinVersion: ours + 1, MaxVersion: ours + 2},
	} {
		c, broker := net.Pipe()
		broker.Close()
		err := new(Topology).learnBrokersFromMetadata(c, nil, &kmsg.ApiVersionsResponse{
			ApiKeys: []kmsg.ApiVersionsResponseApiKey{offered},
		})
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: %v, want Metadata to count as missing", name, err)
		}
	}
}
