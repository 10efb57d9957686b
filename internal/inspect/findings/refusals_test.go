package findings

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func refused(api string, code int, name string, confirmed bool) string {
	return fmt.Sprintf(`"api":%q,"error_code":%d,"error_name":%q,"confirmed":%t`, api, code, name, confirmed)
}

func TestRefusedRequests(t *testing.T) {
	t.Parallel()
	noRead := refused("ShareFetch", 29, "TOPIC_AUTHORIZATION_FAILED", true)
	noGroup := refused("FindCoordinator", 30, "GROUP_AUTHORIZATION_FAILED", false)
	noCoordinator := refused("ShareGroupHeartbeat", 15, "COORDINATOR_NOT_AVAILABLE", true)
	for name, c := range map[string]struct {
		user, answer string
		lines        int
		want, text   string
	}{
		"the service loses its topic": {"User:billing", noRead, 3, "ok finding not_checked failing",
			`60 ShareFetch requests for topic "orders" with TOPIC_AUTH`},
		"the service loses its group": {"User:billing", noGroup, 1, "ok finding not_checked failing",
			"GROUP_AUTHORIZATION_FAILED"},
		"a stranger lacks the topic": {"User:other", noRead, 3, "ok ok not_checked", `with principal "User:other"`},
		"a stranger lacks the group": {"User:other", noGroup, 3, "ok ok not_checked", "GROUP_AUTHORIZATION_FAILED"},
		"a session is lost": {"User:billing", refused("ShareFetch", 122, "SHARE_SESSION_NOT_FOUND", true), 1,
			"ok ok not_checked", ""},
		"a coordinator moves": {"User:billing", noCoordinator, 1, "ok ok not_checked", ""},
		"a coordinator stays away": {"User:billing", noCoordinator, 3, "ok finding not_checked broker",
			"COORDINATOR_NOT_AVAILABLE"},
	} {
		t.Run(name, func(t *testing.T) {
			l := thousandAccepted()
			m := l.Member("pod-b")
			m.Principal = c.user
			for i := range c.lines {
				m.Requests(float64(70+10*i), float64(80+10*i), 20, c.answer)
			}
			for _, lines := range orders(l.Lines()) {
				checkAnswers(t, read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{}), c.want, c.text)
			}
		})
	}
}

func TestGroupThatNeverGotARecord(t *testing.T) {
	t.Parallel()
	var l Log
	l.Member("pod-a").Requests(0, 10, 5, refused("ShareGroupHeartbeat", 81, "GROUP_MAX_SIZE_REACHED", true))
	checkAnswers(t, reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}),
		"not_checked finding not_checked failing", "GROUP_MAX_SIZE_REACHED")
}

func TestInventedGroupsAreOnlyAFewNotes(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	calm := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})

	for i := range 1000 {
		m := l.Member("pod-a")
		m.Group = fmt.Sprint("invented\x1b", i)
		m.Requests(1, 2, 5, refused("FindCoordinator", 30, "GROUP_AUTHORIZATION_FAILED", false))
	}

	r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})
	if !reflect.DeepEqual(r.Topics, calm.Topics) || len(r.Findings) > 0 || len(r.Notes) != 11 ||
		strings.Contains(r.Notes[0], "\x1b") {
		t.Errorf("report: got %+v, want unchanged topics, no findings, and 11 notes without escape characters", r)
	}
}

func TestRefusedAcceptIsNoSuccess(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	l.Member("pod-a").Deliver(100, 1000, 1001, 1).Ack(101, "accept", Unauthorized)
	checkAnswers(t, reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok finding not_checked failing",
		"GROUP_AUTHORIZATION_FAILED")
}

func TestRefusalsWithoutAUser(t *testing.T) {
	t.Parallel()
	noRead := refused("ShareGroupHeartbeat", 29, "TOPIC_AUTHORIZATION_FAILED", true)
	noGroup := refused("FindCoordinator", 30, "GROUP_AUTHORIZATION_FAILED", false)
	for _, c := range []struct{ suffix, answer, want string }{
		{"", noRead, "ok finding not_checked failing"},
		{"", noGroup, "ok not_checked not_checked"},
		{"-stranger", noRead, "ok ok not_checked"},
		{"-stranger", noGroup, "ok ok not_checked"},
	} {
		l := thousandAccepted()
		m := l.Member("pod-b")
		m.Client += c.suffix
		m.Requests(110, 120, 20, c.answer)
		checkAnswers(t, reportOn(strings.ReplaceAll(l.String(), m.Principal, ""), ledger.Options{},
			ledger.ExternalFacts{}), c.want, "AUTHORIZATION_FAILED")
	}
}

func TestRefusalsOfSeveralPodsJoinInAnyOrder(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	for i, at := range []float64{10, 70, 25, 85} {
		l.Member(fmt.Sprint("pod-", i)).
			Requests(at, at+10, 20, refused("ShareGroupHeartbeat", 15, "COORDINATOR_NOT_AVAILABLE", true))
	}
	checkAnswers(t, read(t, New(ledger.Options{}), l.Written()).Snapshot(ledger.ExternalFacts{}),
		"ok finding not_checked broker", "COORDINATOR_NOT_AVAILABLE")
}
