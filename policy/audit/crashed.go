package audit

import (
	"crypto/sha256"
	"slices"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// earlierRunsNeedingDigest returns the lines of earlier runs that need a digest from this one, a Run for each digest.
func (s *journalStorage) earlierRunsNeedingDigest(outputs []*sinkOutput) []journal.Run {
	runs := []journal.Run{s.previous}
	offered := &s.offered
	next := offered.First
	if offered.Stream == s.previous.Stream {
		next = max(next, s.previous.Last()+1)
	}
	if offered.Stream == "" || (offered.Stream == s.previous.Stream && s.previous.Stopped) {
		return runs
	}

	// The sinks may have taken more than the head has recorded, each up to a line of its own. A digest verifies all its
	// lines or none, so one ends wherever a sink ends.
	var lastSeqs []uint64
	for _, o := range outputs {
		lastSeqs = append(lastSeqs, o.lastSeqByStream[offered.Stream])
	}

	lastInAllSinks := slices.Min(lastSeqs)
	end := min(slices.Max(lastSeqs), offered.Last())
	if lastInAllSinks == 0 { // a sink cannot tell
		end = offered.Last()
	}

	cuts := slices.Concat(lastSeqs, offered.DigestEnds, []uint64{end})
	slices.Sort(cuts)
	for _, last := range cuts {
		if last < next || last > end {
			continue
		}
		hashes := offered.Hashes[(next-offered.First)*sha256.Size : (last+1-offered.First)*sha256.Size]
		runs = append(runs, journal.Run{
			Stream:      offered.Stream,
			First:       next,
			Hashes:      hashes,
			Unconfirmed: last > lastInAllSinks,
		})
		next = last + 1
	}

	return runs
}

// findRunWithUnknownEnd returns the previous run if it has no stop, and the journal cannot vouch for all that it did.
// That takes a whole journal from the same mount: after a power cut, or after a disk has turned read-only, it looks as
// after an earlier kill.
func (s *journalStorage) findRunWithUnknownEnd(outputs []*sinkOutput) (previousRun string) {
	latest := &s.previous
	if s.offered.Stream != "" && s.offered.Stream != latest.Stream {
		latest = &s.offered
	}

	for _, o := range outputs {
		if o.previous.Ended == event.CutOff && o.previous.Stream != s.previous.Stream && o.previous.Stream != latest.Stream {
			return o.previous.Stream
		}
	}

	wasMountedAgain := latest.Mount != "" && latest.Mount != s.dir.Mount()
	if !latest.Stopped && (wasMountedAgain || s.mayLackRecords) {
		return latest.Stream
	}
	return ""
}
