package host

import (
	"io"
	"testing"

	"google.golang.org/grpc"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
)

// repeatingStream returns the same response several times, and then ends.
type repeatingStream struct {
	grpc.BidiStreamingClient[policyv1.DecideRequest, policyv1.DecideResponse]
	response *policyv1.DecideResponse
	left     int
}

func (s *repeatingStream) Recv() (*policyv1.DecideResponse, error) {
	if s.left == 0 {
		return nil, io.EOF
	}
	s.left--
	return s.response, nil
}

// A pending decision has room for two responses. A third would block the responses to all other requests.
func TestRepeatedResponsesAreDropped(t *testing.T) {
	t.Parallel()
	const repeats = 3
	for name, c := range map[string]struct {
		response *policyv1.DecideResponse
		want     int
	}{
		"verdicts": {&policyv1.DecideResponse{Result: &policyv1.DecideResponse_Verdict{}}, 1},
		"requests for records": {
			&policyv1.DecideResponse{Result: &policyv1.DecideResponse_Records{Records: &policyv1.RecordsWanted{}}},
			2, // the second becomes an error
		},
	} {
		d := newDecisionStream(new(session), &repeatingStream{response: c.response, left: repeats}, new(pluginCounters))
		responses := make(chan *policyv1.DecideResponse, repeats)
		c.response.Id = d.addPending(&pendingDecision{request: new(policyv1.DecideRequest), responses: responses})

		_ = d.runReceiveLoop(nil) // it reports the end of the stream
		if len(responses) != c.want {
			t.Errorf("%s: the caller got %d responses, want %d", name, len(responses), c.want)
		}
	}
}
