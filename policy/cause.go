package policy

// Cause says why a policy has acted. Programs decide by it, and never by the wording of a Reason.
type Cause uint8

// The causes of a policy's action.
const (
	NoCause Cause = iota
	// CauseNoDeadLetter says that records need a dead letter, and have got none. With CloseBefore, the proxy pauses
	// their group as if the policy had failed.
	CauseNoDeadLetter
	// CauseNotHeld says that the proxy has not seen the member receive the records.
	CauseNotHeld
	// CauseBreakerOpen says that records get no dead letter on purpose, because their group rejects too many. In a
	// Verdict, it says that their Rejects pass.
	CauseBreakerOpen

	causeCount
)

// String returns the name of the cause in the audit log, or "".
func (c Cause) String() string {
	if c >= causeCount {
		return ""
	}
	return [causeCount]string{
		CauseNoDeadLetter: "no_dead_letter",
		CauseNotHeld:      "not_held",
		CauseBreakerOpen:  "breaker_open",
	}[c]
}
