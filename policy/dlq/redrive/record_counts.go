package redrive

// RecordCounts counts failed records by state. A record counts once for each group, however many dead letters and rounds it has:
// Failed = Open + Unconfirmed + Scheduled + Replayed + Discarded + Accepted + Unknown.
type RecordCounts struct {
	Failed      int `json:"failed"`
	Open        int `json:"open"`
	Unconfirmed int `json:"unconfirmed"`
	Scheduled   int `json:"scheduled,omitempty"`
	Replayed    int `json:"replayed"`
	Discarded   int `json:"discarded"`
	Accepted    int `json:"accepted"`
	Unknown     int `json:"unknown,omitempty"` // the history could not be read

	// AcceptedLate is the part of Open whose job has finished after its lock.
	AcceptedLate int `json:"-"`

	// Unconfirmed is the sum of these causes.
	LimitUnknown int `json:"-"` // the reader does not know the group's delivery limit either
	BelowLimit   int `json:"-"` // the reader knows the limit, and the delivery count is lower
	NoHistory    int `json:"-"` // a redrive without the history has passed the dead letter
}

// Add adds the counts of another row.
func (c *RecordCounts) Add(other RecordCounts) {
	c.Failed += other.Failed
	c.Open += other.Open
	c.Unconfirmed += other.Unconfirmed
	c.Scheduled += other.Scheduled
	c.Replayed += other.Replayed
	c.Discarded += other.Discarded
	c.Accepted += other.Accepted
	c.Unknown += other.Unknown
	c.AcceptedLate += other.AcceptedLate
	c.LimitUnknown += other.LimitUnknown
	c.BelowLimit += other.BelowLimit
	c.NoHistory += other.NoHistory
}

// urgency is a state with its cause. Of the dead letters of one record, the most urgent decides how the record counts,
// so that a closed one never hides an open one.
type urgency uint32

const (
	urgencyUnknown urgency = iota
	urgencyAccepted
	urgencyDiscarded
	urgencyReplayed
	urgencyEarlierRound // replayed, and its job counts by a later round
	urgencyNoHistory
	urgencyBelowLimit
	urgencyLimitUnknown
	urgencyScheduled
	urgencySpooled // open, because nobody can replay or discard it yet
	urgencyAcceptedLate
	urgencyOpen
	urgencyCount
)

func (u urgency) isOpen() bool { return u >= urgencySpooled }

func (l *Letter) urgency() urgency {
	switch {
	case l.Where == InSpool:
		return urgencySpooled
	case l.IsOpen() && l.AcceptedLate:
		return urgencyAcceptedLate
	case l.IsOpen():
		return urgencyOpen
	case l.IsScheduled():
		return urgencyScheduled
	case l.IsUnconfirmed() && l.BeforeOldPosition:
		return urgencyNoHistory
	case l.IsUnconfirmed() && l.isLimitKnown:
		return urgencyBelowLimit
	case l.IsUnconfirmed():
		return urgencyLimitUnknown
	case l.State == stateReplayed:
		return urgencyReplayed
	case l.State == stateDiscarded:
		return urgencyDiscarded
	case l.State == stateAccepted:
		return urgencyAccepted
	}
	return urgencyUnknown
}

func newRecordCounts(records [urgencyCount]int) RecordCounts {
	c := RecordCounts{
		Open:         records[urgencyOpen] + records[urgencyAcceptedLate] + records[urgencySpooled],
		Unconfirmed:  records[urgencyLimitUnknown] + records[urgencyBelowLimit] + records[urgencyNoHistory],
		Scheduled:    records[urgencyScheduled],
		Replayed:     records[urgencyReplayed],
		Discarded:    records[urgencyDiscarded],
		Accepted:     records[urgencyAccepted],
		Unknown:      records[urgencyUnknown],
		AcceptedLate: records[urgencyAcceptedLate],
		LimitUnknown: records[urgencyLimitUnknown],
		BelowLimit:   records[urgencyBelowLimit],
		NoHistory:    records[urgencyNoHistory],
	}
	records[urgencyEarlierRound] = 0
	for _, n := range records {
		c.Failed += n
	}
	return c
}
