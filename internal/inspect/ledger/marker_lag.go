package ledger

import "github.com/ackproxy/ackproxy/internal/kafka/sharelag"

// LoneOffset says what a lag of 1 consists of.
type LoneOffset uint8

// The values of LoneOffset.
const (
	NoLoneMarker LoneOffset = iota // the lag is not 1, or it is a record
	LoneUnread                     // the offset could not be read, and may be a transaction marker
	LoneMarker
	// LoneMarkerOrEarlier means that the partition ends with a marker, and that the logs do not show the records before
	// it. The brokers store the start offset late, so they cannot tell which offset is the unsettled one.
	LoneMarkerOrEarlier
)

// LoneOffset tells a transaction marker that ends a partition from a record that waits.
func (account *Account) LoneOffset() LoneOffset {
	p := account.Broker
	if !p.HasLag() || *p.Lag != 1 || p.Log.Last == sharelag.LastRecord {
		return NoLoneMarker
	}

	first := max(p.Start, p.Log.Start)
	last := p.Log.End - 1
	showsEarlierAsSettled := true
	for r := range account.History.Within(first, last) {
		archived := account.Archived.At(r.First, r.Last)
		if r.Value.settledAtCount > 0 || (archived.Value && archived.Last == r.Last) {
			continue
		}
		for latest := range account.unsettled.Within(r.First, r.Last) {
			isOpen := latest.Value.state == stateInFlight || latest.Value.state.awaitsRedelivery()
			if isOpen && latest.Value.member != nil && !account.markers.At(latest.First, latest.First).Value {
				return NoLoneMarker
			}
		}
		showsEarlierAsSettled = showsEarlierAsSettled && r.First == last
	}

	switch {
	case p.Log.Last != sharelag.LastMarker:
		return LoneUnread
	case showsEarlierAsSettled:
		return LoneMarker
	}
	return LoneMarkerOrEarlier
}

// IsMarker reports whether the partition is known to end with a marker, and no record is known to wait.
func (o LoneOffset) IsMarker() bool { return o == LoneMarker || o == LoneMarkerOrEarlier }

// MarkersInLag counts the offsets of the lag that are transaction markers. Some clients never acknowledge a marker that
// comes alone, so it counts until it has used up its deliveries. It needs Broker.HasLag.
func (account *Account) MarkersInLag() int64 {
	if account.LoneOffset().IsMarker() {
		return 1
	}

	p := account.Broker
	logged := account.countLoggedMarkers()
	if logged == 0 || p.Log.Arrived == nil {
		return 0
	}

	waiting, held := account.Unsettled()
	unexplained := *p.Lag - max(waiting+held, p.Log.Arrived[Age10s]) // the log may be newer than the lag
	return min(max(unexplained, 0), logged)
}

// countLoggedMarkers counts the markers from the start offset on. The log does not say which of them are settled.
func (account *Account) countLoggedMarkers() (logged int64) {
	p := account.Broker
	for r := range account.markers.Within(max(p.Start, p.Log.Start), p.Log.End-1) {
		if r.Value {
			logged += r.Size()
		}
	}
	return logged
}

// MayOldLagBeMarkers reports whether the logged markers can explain the old part of the lag, and no record is known to
// be in it. Offsets that are in no log then need not be waiting: they can be aborted, or have passed another proxy. It
// needs Broker.HasLag and Log.Arrived.
func (account *Account) MayOldLagBeMarkers() bool {
	p := account.Broker
	for latest := range account.unsettled.Within(max(p.Start, p.Log.Start), p.Log.End-1) {
		state := latest.Value.state
		mayWait := state.awaitsRedelivery() || state == stateBrokerClosed || state == stateUnknown
		if latest.Value.member != nil && mayWait {
			return false
		}
	}

	_, held := account.Unsettled()
	arrived := p.Log.Arrived[Age10s]
	undelivered := p.Log.End - max(account.DeliveredEnd(), p.Passed())
	markers := account.countLoggedMarkers()
	return markers > 0 && undelivered <= arrived && *p.Lag-held-arrived <= markers
}

// hasOnlyMarkersAsOldLag reports whether the lag consists of markers, held records and new records.
func (account *Account) hasOnlyMarkersAsOldLag() bool {
	markers := account.MarkersInLag()
	if markers == 0 || markers == *account.Broker.Lag {
		return markers > 0
	}
	_, held := account.Unsettled()
	return *account.Broker.Lag-markers-held <= account.Broker.Log.Arrived[Age10s]
}
