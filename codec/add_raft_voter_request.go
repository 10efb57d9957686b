package codec

const maxAddRaftVoter = 1

// AddRaftVoterRequest (key 80, v0 and v1; KIP-853, KIP-1186) adds a controller to the quorum.
type AddRaftVoterRequest struct {
	ClusterID        []byte // nil: null
	TimeoutMs        int32
	VoterID          int32
	VoterDirectoryID UUID
	Listeners        Array[Listener]
	AckWhenCommitted bool // since v1; Kafka's default is true
	Tags             Tags
}

// Decode reads the body of a request in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *AddRaftVoterRequest) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxAddRaftVoter)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *AddRaftVoterRequest) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxAddRaftVoter)
}

func (r *AddRaftVoterRequest) walkFields(w *walker) {
	w.walkNullableString("ClusterId", &r.ClusterID)
	w.walkInt32("TimeoutMs", &r.TimeoutMs)
	w.walkInt32("VoterId", &r.VoterID)
	w.walkUUID("VoterDirectoryId", &r.VoterDirectoryID)
	walkArray(w, "Listeners", &r.Listeners, &listenerShape)
	if w.version >= 1 {
		w.walkBool("AckWhenCommitted", &r.AckWhenCommitted)
	}
	w.walkTags(&r.Tags)
}

// Listener is an address of the new voter.
type Listener struct {
	Name, Host []byte
	Port       uint16
	Tags       Tags
}

func (l *Listener) walkFields(w *walker) {
	w.walkString("Name", &l.Name)
	w.walkString("Host", &l.Host)
	w.walkUint16("Port", &l.Port)
	w.walkTags(&l.Tags)
}
