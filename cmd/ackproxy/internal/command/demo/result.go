package demo

// Types counts records by the type of their acknowledgement.
type Types struct {
	Accept  int64 `json:"accept"`
	Release int64 `json:"release"`
	Reject  int64 `json:"reject"`
}

// Carriers counts records by the request that carried their acknowledgement.
type Carriers struct {
	ShareFetch       int64 `json:"share_fetch"`
	ShareAcknowledge int64 `json:"share_acknowledge"`
}

// Verdicts counts records by the broker's response to their acknowledgement.
type Verdicts struct {
	Accepted int64 `json:"accepted"`
	Refused  int64 `json:"refused"`
	Unknown  int64 `json:"unknown"`
}

// Result is the result of the demo. All numbers count records.
type Result struct {
	Records    int64    `json:"records"`    // produced
	Deliveries int64    `json:"deliveries"` // delivered records, including redeliveries
	Acks       Types    `json:"acks"`       // in the audit log
	Carriers   Carriers `json:"carriers"`   // in the audit log
	Verdicts   Verdicts `json:"verdicts"`   // in the audit log
	Client     Types    `json:"client"`     // sent by the members

	Retried     int64 `json:"retried,omitempty"` // Rejects that the broker got as Releases
	DeadLetters int64 `json:"dead_letters"`      // in the dead-letter topic
	Unlettered  int64 `json:"unlettered"`        // rejected records without a dead letter

	Unaudited int64 `json:"unaudited"` // acknowledgements that are missing from the audit log
	Invented  int64 `json:"invented"`  // acknowledgements in the audit log that no member sent
	Escapes   int64 `json:"escapes"`   // broker addresses that reached a client
	Match     bool  `json:"match"`
}

// setWhetherAuditLogMatches sets Match.
func (r *Result) setWhetherAuditLogMatches() {
	r.Match = r.Unaudited == 0 && r.Invented == 0 && r.Escapes == 0 && r.Verdicts.Unknown == 0 && r.Unlettered == 0
}
