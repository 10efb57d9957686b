package dlqui

import (
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file has the JSON of the API. Each request is a POST with the secret in SecretHeader. Keys and values travel as
// strings, because a browser would round the large numbers in them.

// response is the body of every response.
type response[Result any] struct {
	Status *status `json:"status,omitempty"` // only with the secret
	Result *Result `json:"result,omitempty"` // missing after an error, and while Status.Loading is set
	Error  string  `json:"error,omitempty"`
}

// status is what each screen shows beside its own content.
type status struct {
	User     string    `json:"user"`
	ReadOnly bool      `json:"read_only"`
	CanAct   bool      `json:"can_act"` // now
	CanEdit  bool      `json:"can_edit"`
	Now      time.Time `json:"now"`
	ReadAt   time.Time `json:"read_at,omitzero"`  // the results have all that was written before
	Loading  *progress `json:"loading,omitempty"` // the dead letters are read for the first time; it has no total
	Problem  *problem  `json:"problem,omitempty"`
	// Unlisted has a sentence for each place whose dead letters the page cannot show.
	Unlisted []string `json:"unlisted,omitempty"`
	Actions  []action `json:"actions"` // of all users: those that run, or have just ended; the newest first
}

type progress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
}

// problem says why the results are not up to date.
type problem struct {
	Since time.Time `json:"since"`
	Text  string    `json:"text"`
	Cause string    `json:"cause"` // for an administrator
}

// causesResult answers /api/causes, whose request is {}.
type causesResult struct {
	Seen        uint32               `json:"seen"` // see query.Seen
	Topics      []string             `json:"topics"`
	Records     redrive.RecordCounts `json:"records"`
	Causes      []cause              `json:"causes"` // the most urgent first
	ChartStart  time.Time            `json:"chart_start"`
	StepSeconds int                  `json:"step_seconds"`
}

type cause struct {
	ID       string               `json:"id"`
	Group    string               `json:"group"` // empty if the dead letters name none; Topic, too
	Topic    string               `json:"topic"`
	Reason   string               `json:"reason"`   // in words; may be empty
	Template string               `json:"template"` // the message, with <*> for each number and id; may be empty
	Mixed    bool                 `json:"mixed"`    // it has various reasons, because there are too many for a row each
	Records  redrive.RecordCounts `json:"records"`
	Oldest   time.Time            `json:"oldest,omitzero"` // of those that are not closed
	NextDue  time.Time            `json:"next_due,omitzero"`
	Arrivals []int                `json:"arrivals"`
}

// query chooses dead letters. Each field may be empty.
type query struct {
	Cause  string `json:"cause"`
	State  string `json:"state"` // open, unconfirmed, scheduled or closed
	Search string `json:"search"`
	// Seen comes from an earlier result, and leaves out the dead letters that have arrived since.
	Seen *uint32 `json:"seen"`
}

// lettersRequest is for /api/letters.
type lettersRequest struct {
	query
	Page int `json:"page"` // from 0
}

type lettersResult struct {
	Seen     uint32               `json:"seen"`
	Newer    int                  `json:"newer"` // dead letters that only query.Seen leaves out
	Cause    *cause               `json:"cause,omitempty"`
	Records  redrive.RecordCounts `json:"records"` // of the query without its state
	Total    int                  `json:"total"`
	Page     int                  `json:"page"` // the last one, if the request was beyond it
	PageSize int                  `json:"page_size"`
	Letters  []letterRow          `json:"letters"` // the newest first
	Search   *searchState         `json:"search,omitempty"`
}

type searchState struct {
	Running *progress `json:"running,omitempty"` // there may be more hits, so no action can take them all
	// Unchecked has a sentence for each kind of dead letter in which the search could not look.
	Unchecked []string `json:"unchecked,omitempty"`
}

type letterRow struct {
	ID           string    `json:"id"` // its place, as DLQ-TOPIC/PARTITION/OFFSET
	Group        string    `json:"group"`
	Topic        string    `json:"topic"`
	Reason       string    `json:"reason"` // in words; may be empty
	Time         time.Time `json:"time,omitzero"`
	State        string    `json:"state"` // open, unconfirmed, scheduled, replayed, discarded or accepted
	AcceptedLate bool      `json:"accepted_late"`
	FailedAgain  bool      `json:"failed_again"` // it is replayed, and its copy has a dead letter
	Rounds       int       `json:"rounds"`
	HasPayload   bool      `json:"has_payload"`
	Preview      *preview  `json:"preview,omitempty"` // missing if the brokers have not given the record
}

// preview has the start of each text, on one line.
type preview struct {
	Key     string `json:"key"`
	Value   string `json:"value"`
	Message string `json:"message"`
}

// letterRequest is for /api/letter.
type letterRequest struct {
	ID string `json:"id"`
}

type letterResult struct {
	letterRow
	StateText string `json:"state_text"`         // what the state means for this job
	NoRetry   string `json:"no_retry,omitempty"` // why it gets no round, for an administrator
	Message   string `json:"message"`
	Source    string `json:"source"` // the record that has failed, as TOPIC/PARTITION/OFFSET; may be empty

	Member    string    `json:"member"`
	ClientID  string    `json:"client_id"`
	Principal string    `json:"principal"`
	Attempts  int       `json:"attempts"` // 0: not known
	Hops      int       `json:"hops"`     // how often the job has become a dead letter
	Due       time.Time `json:"due,omitzero"`

	Key     shownData     `json:"key"`
	Value   shownData     `json:"value"`
	Headers []shownHeader `json:"headers"`
	// Corrected is the value that an edit has sent, if it can still be read.
	Corrected *shownData `json:"corrected,omitempty"`
	// NotEditable says why the value cannot be edited. It is empty if it can.
	NotEditable string `json:"not_editable,omitempty"`

	JobRounds []letterRow   `json:"job_rounds"` // without previews, the oldest first
	Events    []letterEvent `json:"events"`     // the oldest first
	Copies    []copyState   `json:"copies"`
}

// shownData is a key or a value.
type shownData struct {
	Format   string `json:"format"` // null, text, json, avro, protobuf, json_schema, or binary with hex as its text
	SchemaID int    `json:"schema_id,omitempty"`
	Text     string `json:"text"` // JSON is indented
	Bytes    int    `json:"bytes"`
	IsCut    bool   `json:"cut"`
	Error    string `json:"error,omitempty"` // why it is binary
}

type shownHeader struct {
	Name  string    `json:"name"`
	Value shownData `json:"value"`
}

// letterEvent is what somebody has done with a dead letter.
type letterEvent struct {
	Kind   string    `json:"kind"` // replayed, retried (by the scheduler) or discarded
	User   string    `json:"user"` // may be empty
	Time   time.Time `json:"time,omitzero"`
	Target string    `json:"target,omitempty"`
	Edited bool      `json:"edited,omitempty"`
	Note   string    `json:"note,omitempty"`
}

// copyState says what has become of the copy of a replay.
type copyState struct {
	Place       string `json:"place"`
	State       string `json:"state"` // failed_again, done, waiting, checking or unknown
	Text        string `json:"text"`
	FailedAgain string `json:"failed_again,omitempty"` // the id of its dead letter
}

// prepareRequest is for /api/action/prepare. It has either IDs, or a Query with its Seen.
type prepareRequest struct {
	Kind  string   `json:"kind"` // replay or discard
	IDs   []string `json:"ids"`
	Query *query   `json:"query"`
	Value *string  `json:"value"` // an edited shownData.Text, for a replay with one id
}

// actionRequest is for /api/action/show, start and stop. A stop also drops an action that has not started.
type actionRequest struct {
	ID   string `json:"id"`
	Note string `json:"note"` // for the start of a discard
}

// The phases of an action, in their order. Only one that is ready can start.
const (
	phaseChecking = "checking"
	phaseReady    = "ready"
	phaseRunning  = "running"
	phaseStopping = "stopping"
	phaseDone     = "done"
	phaseStopped  = "stopped"
	phaseFailed   = "failed"
)

// action answers all requests about actions. Until it starts, it says what it will do.
type action struct {
	ID        string    `json:"id"`
	Kind      string    `json:"kind"`
	Phase     string    `json:"phase"`
	User      string    `json:"user"`
	StartedAt time.Time `json:"started_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	Progress  progress  `json:"progress"` // of the check, or of the work

	Count   int    `json:"count"` // jobs that it will take, or has taken; with 0, it cannot start
	Summary string `json:"summary"`
	// Warnings has what can go wrong, and Details what else there is to know.
	Warnings []string      `json:"warnings,omitempty"`
	Details  []string      `json:"details,omitempty"`
	Skips    []skippedJobs `json:"skips,omitempty"`
	Error    string        `json:"error,omitempty"`
	// Technical has the words of the commands, for an administrator.
	Technical []string `json:"technical,omitempty"`
	// Edit is only in the responses about this action.
	Edit *valueEdit `json:"edit,omitempty"`

	countFailures func(*redrive.LetterView) int // set once a replay has ended
}

type skippedJobs struct {
	Count int      `json:"count"`
	Text  string   `json:"text"`
	IDs   []string `json:"ids,omitempty"` // the first 100
}

// valueEdit has a value as it is, and as the copy will have it.
type valueEdit struct {
	Before string `json:"before"`
	After  string `json:"after"`
}
