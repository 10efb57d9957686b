package journal

import "github.com/ackproxy/ackproxy/policy"

// SaveUndecided keeps a record in the file until Intend or Add gets the same request. Only a later run makes lines of
// it. If the file has no room, Intend will report that.
func (j *Journal) SaveUndecided(request *policy.Outcome, e *Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.records.addWithinQuota(e, 0) != nil {
		e.Free()
		return
	}
	j.undecided[request] = e
}

// eraseUndecidedRequestEntry reports whether the request had such a record. The caller holds j.mu.
func (j *Journal) eraseUndecidedRequestEntry(request *policy.Outcome) (hadEntry bool) {
	e := j.undecided[request]
	if e == nil {
		return false
	}
	delete(j.undecided, request)
	if len(e.blocks) > 0 {
		j.records.eraseEntry(e)
	}
	e.Free()
	return true
}
