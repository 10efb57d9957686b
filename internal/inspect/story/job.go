package story

import "time"

// Job is what scheduled retries have made of a record that failed.
type Job struct {
	Rounds []Round // that have followed the record, in order
	// BeginsLater says that the record is itself the copy of a round, so Rounds lacks the earlier ones.
	BeginsLater bool
	// DeadLetter is about the latest record of the job. It is nil if that has none, or the DLQ was not read.
	DeadLetter *JobDeadLetter
}

// Round is a copy that the scheduler has sent. Only the last round of a job has a Story, because the others have failed.
type Round struct {
	Copy
	SentAt time.Time
}

// JobDeadLetter is the state of a job's latest dead letter.
type JobDeadLetter struct {
	State   string    `json:"state"`  // as in "dlq inspect"
	Rounds  int       `json:"rounds"` // that the job has had
	Due     time.Time `json:"due,omitzero"`
	NoRetry string    `json:"no_retry,omitempty"` // why it is open
}
