package redrive

// SkipCause says why a run has not replayed a record that it has selected.
type SkipCause string

// The causes for which Selection.LeftOut names dead letters. They are about their states.
const (
	SkipUnconfirmed  SkipCause = stateUnconfirmed
	SkipScheduled    SkipCause = stateScheduled
	SkipAcceptedLate SkipCause = causeAcceptedLate
	SkipClosed       SkipCause = StateClosed
)

// The causes of a run. Skipped has a count for most of them.
const (
	SkipHops        SkipCause = "hops"
	SkipNoPayload   SkipCause = "no_payload"
	SkipNoTopic     SkipCause = "no_topic"
	SkipRefused     SkipCause = "refused"
	SkipSuperseded  SkipCause = "superseded"
	SkipNewer       SkipCause = "newer"
	SkipGone        SkipCause = "gone" // the source topic no longer has the record that failed
	SkipUncertain   SkipCause = "uncertain"
	SkipInterrupted SkipCause = "interrupted"
	SkipOtherGroups SkipCause = "other_groups"
	SkipNoGroup     SkipCause = "no_group"
)

func (r *redriver) reportSkip(dead *deadLetter, cause SkipCause) {
	if r.onSkip != nil {
		r.onSkip(dead, cause)
	}
}

// reportSkippedReference is reportSkip for a record of Options.Reread.
func (r *sourceReplayer) reportSkippedReference(ref sourceRecordRef, cause SkipCause) {
	dead := &deadLetter{Group: ref.origin.Value().group}
	dead.source.Topic = r.Reread
	dead.source.Partition = ref.partition
	dead.source.Offset = ref.offset
	r.reportSkip(dead, cause)
}
