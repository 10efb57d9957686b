package live

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Note is a problem that needs attention. Its kind decides which fields are set. The page writes the sentence.
type Note struct {
	Kind string `json:"kind"`           // a key of sentences in page/panels.js, or any other with Text
	Time int64  `json:"time,omitempty"` // the latest, in milliseconds

	Group     string   `json:"group,omitempty"`
	Groups    []string `json:"groups,omitempty"` // only audit_gap
	Topic     string   `json:"topic,omitempty"`
	Partition *int32   `json:"partition,omitempty"`
	Offset    *int64   `json:"offset,omitempty"`

	Client string `json:"client_id,omitempty"` // only lock_ending, anomaly and findings
	Until  int64  `json:"until,omitempty"`

	EndUnknown bool `json:"end_unknown,omitempty"` // the finding may have gone on after Until

	Pauses  bool `json:"pauses,omitempty"`   // only deliveries_limited: an active pause
	LimitID int  `json:"limit_id,omitempty"` // the same for a limit and its finding, within one message

	Records int64  `json:"records,omitempty"` // only lock_ending, dead letters and findings
	Bytes   int64  `json:"bytes,omitempty"`   // only dead_letters_waiting, with Policy
	Lost    uint64 `json:"lost,omitempty"`
	Reason  string `json:"reason,omitempty"` // only audit_gap, and limited if a rule has ordered it
	Policy  string `json:"policy,omitempty"` // only policy_failed, like Did
	Error   string `json:"error,omitempty"`
	Did     string `json:"did,omitempty"`
	Anomaly string `json:"anomaly,omitempty"`
	Refused bool   `json:"refused,omitempty"` // the broker has refused the latest anomaly, with Error
	Times   int    `json:"times,omitempty"`

	Scenario string `json:"scenario,omitempty"` // only chaos_armed, with Until
	DryRun   bool   `json:"dry_run,omitempty"`
	Proxy    string `json:"proxy,omitempty"`
	Rule     string `json:"rule,omitempty"` // that limits the deliveries
	Text     string `json:"text,omitempty"` // the sentence for a kind that the page does not know

	// The fields below are set for findings only. Their kinds are from package findings, and they have Text.
	Basis    findings.Basis `json:"basis,omitempty"`
	Since    int64          `json:"since,omitempty"` // in milliseconds
	Evidence []string       `json:"evidence,omitempty"`
	Advice   string         `json:"advice,omitempty"`
	Example  *ledger.Record `json:"example,omitempty"` // a click on the note opens it

	Lead        string `json:"lead,omitempty"`        // the first sentence of Text
	Details     string `json:"details,omitempty"`     // the other sentences of Text
	Explanation string `json:"explanation,omitempty"` // Advice without its rules
	Command     string `json:"command,omitempty"`     // applies the advice
	EndCommand  string `json:"end_command,omitempty"` // lifts a limit
	Needs       string `json:"needs,omitempty"`       // what is missing before those commands can work

	// With a Command, Explanation has these two parts.
	Effect      string `json:"effect,omitempty"`       // what the command does
	OtherAdvice string `json:"other_advice,omitempty"` // the rest
}

// ChaosNote returns the note for a scenario that is armed until a time.
func ChaosNote(scenario string, dryRun bool, until time.Time) Note {
	return Note{
		Kind:     event.KindChaosArmed,
		Scenario: scenario,
		DryRun:   dryRun,
		Until:    until.Round(time.Second).UnixMilli(),
	}
}

// dedupKey returns what distinguishes notes of the same kind.
func (n *Note) dedupKey() string { return n.Policy + n.Anomaly + n.Reason + n.Proxy }

const (
	recentPeriod = 10 * time.Minute
	maxNotes     = 64
)

// noteSet has the recent problems. Equal problems share one note.
type noteSet map[noteKey]*Note

type noteKey struct{ kind, what, where string }

// addOrMerge adds a problem, or counts it if it is already there.
func (s noteSet) addOrMerge(n Note, at time.Time) {
	key := noteKey{kind: n.Kind, what: n.dedupKey(), where: n.Group + "/" + n.Topic}
	old := s[key]
	if old == nil {
		if len(s) >= maxNotes {
			return
		}
		old = &n
		s[key] = old
	} else {
		old.Lost = old.Lost + n.Lost
		old.Records = old.Records + n.Records
		old.Groups = slices.Compact(slices.Sorted(slices.Values(append(old.Groups, n.Groups...))))
		if len(old.Groups) > maxNotes {
			old.Groups = old.Groups[:maxNotes]
		}
		old.Error = n.Error
		old.Refused = n.Refused
		old.Partition = n.Partition
		if old.Client != n.Client {
			old.Client = ""
		}
	}

	old.Times++
	old.Time = at.UnixMilli()
}

// addAckProblems adds notes for anomalies and failed policies.
func (s noteSet) addAckProblems(e *story.Event, w *partitionWindow) {
	for _, a := range e.Anomalies {
		client := strings.Clone(*cmp.Or(e.Actor.Claimed.ClientID, new("")))
		s.addOrMerge(Note{
			Kind:      "anomaly",
			Anomaly:   a,
			Error:     strings.Clone(e.Verdict.ErrorName),
			Refused:   e.Verdict.State == event.VerdictRefused,
			Client:    client,
			Group:     w.group,
			Topic:     w.topic,
			Partition: &w.partition,
		}, e.At())
	}

	for i := range e.Policy {
		if a := &e.Policy[i]; a.Action == "failed" {
			s.addOrMerge(Note{
				Kind:   "policy_failed",
				Policy: a.Name,
				Error:  a.Error,
				Did:    a.Did,
				Group:  w.group,
			}, e.At())
		}
	}
}

// addMissingPayloads adds notes for dead letters without their payload.
func (s noteSet) addMissingPayloads(e *story.Event, w *partitionWindow) {
	for i := range e.DeadLetters {
		if l := &e.DeadLetters[i]; l.LacksPayload() && l.State != event.LetterSpooled { // a later event names it again
			n := Note{
				Kind:      "payload_missing",
				Reason:    cmp.Or(l.PayloadReason, l.Payload),
				Group:     w.group,
				Topic:     w.topic,
				Partition: &w.partition,
			}
			for _, r := range l.Ranges {
				n.Records += int64(r.Last-r.First) + 1
			}
			s.addOrMerge(n, e.At())
		}
	}
}

// pruneAndList returns the notes of the last minutes, in a stable order.
func (s noteSet) pruneAndList(now time.Time) (list []Note) {
	for key, n := range s {
		if now.UnixMilli()-n.Time > recentPeriod.Milliseconds() {
			delete(s, key)
			continue
		}
		list = append(list, *n)
	}

	slices.SortFunc(list, func(a, b Note) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.dedupKey(), b.dedupKey()))
	})
	return list
}
