package proxy

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

type unansweredCounter struct{ fetches atomic.Int64 }

func (*unansweredCounter) Observe(*policy.Outcome) {}

func (u *unansweredCounter) Counted(count any) {
	if c := count.(*requestcount.Count); c.Unanswered {
		u.fetches.Add(c.Responses)
	}
}

// The broker answers a first fetch, and ends the connection during the second.
func TestFetchesWithoutAnAnswerAreCounted(t *testing.T) {
	t.Parallel()
	const groupAuthorizationFailed = 30
	for name, c := range map[string]struct {
		firstError int16
		sends      func(answer []byte) []byte
		want       int64
	}{
		"no answer":         {0, func([]byte) []byte { return nil }, 1},
		"half of an answer": {0, func(answer []byte) []byte { return answer[:len(answer)/2] }, 1},
		"the whole answer":  {0, func(answer []byte) []byte { return answer }, 0},
		"a stranger's":      {groupAuthorizationFailed, func([]byte) []byte { return nil }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := script(t, func(p peer) {
				answer := &kmsg.ShareFetchResponse{Version: 2, ErrorCode: c.firstError}
				if _, err := readFrame(p); err != nil {
					return
				}
				_, _ = p.Write(reply(answer, 0)) // the client's checks show a failure
				if _, err := readFrame(p); err == nil {
					_, _ = p.Write(c.sends(reply(answer, 1)))
				}
			})

			got := new(unansweredCounter)
			cfg := Config{
				Upstream:  []string{broker},
				Policies:  chainOf(t, policy.FailForward, &looker{}),
				Observers: []policy.Observer{got},
			}

			s := start(t, cfg, sources["loop"])
			client := dial(t, s)
			fetch := &kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: new("m"), MaxRecords: 10}
			for i := range int32(2) {
				fetch.ShareSessionEpoch = i
				if _, err := client.Write(request(fetch, 2, i)); err != nil {
					t.Fatal(err)
				}
				if i == 0 {
					_, _ = readFrame(client)
				}
			}

			_, _ = closedBy(client)
			client.Close()
			<-s.beginShutdown()

			if n := got.fetches.Load(); n != c.want {
				t.Errorf("%d fetches count as unanswered, want %d", n, c.want)
			}
		})
	}
}

func TestOnlyTheCauseOfACloseTellsWhetherToPause(t *testing.T) {
	for _, c := range []struct {
		step policy.Step
		want bool
	}{
		{policy.Step{Reason: "any words", Cause: policy.CauseNoDeadLetter}, true},
		{policy.Step{Reason: "dead letters: a policy of somebody else"}, false},
	} {
		if _, got := findPolicyFailure(&policy.Decision{
			Close: policy.CloseBefore,
			Trail: []policy.Step{c.step},
		}); got != c.want {
			t.Errorf("a close with %+v pauses the group: %v, want %v", c.step, got, c.want)
		}
	}
}
