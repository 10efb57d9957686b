package codec

// LeaderIDAndEpoch is a broker's hint about the leader of a partition. It has a meaning only with the errors 6 and 74.
// The zero value names node 0, so use NoLeader for an empty hint.
type LeaderIDAndEpoch struct {
	LeaderID, LeaderEpoch int32
	Tags                  Tags
}

// NoLeader returns a hint without a leader: -1 and -1.
func NoLeader() LeaderIDAndEpoch { return LeaderIDAndEpoch{LeaderID: -1, LeaderEpoch: -1} }

func (l *LeaderIDAndEpoch) isNoLeader() bool {
	return l.LeaderID == -1 && l.LeaderEpoch == -1 && len(l.Tags.raw) == 0
}

func (l *LeaderIDAndEpoch) walkFields(w *walker) {
	if !w.enterStruct("CurrentLeader") {
		return
	}
	w.walkInt32("LeaderId", &l.LeaderID)
	w.walkInt32("LeaderEpoch", &l.LeaderEpoch)
	w.walkTags(&l.Tags)
	w.leaveNested()
}

// NodeEndpoint is the address of a broker that is named in a CurrentLeader.
type NodeEndpoint struct {
	NodeID int32
	Host   []byte
	Port   int32
	Rack   []byte // nil: null
	Tags   Tags
}

func (n *NodeEndpoint) walkFields(w *walker) {
	w.walkInt32("NodeId", &n.NodeID)
	w.walkString("Host", &n.Host)
	w.walkInt32("Port", &n.Port)
	w.walkNullableString("Rack", &n.Rack)
	w.walkTags(&n.Tags)
}
