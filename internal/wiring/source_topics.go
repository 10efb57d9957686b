package wiring

// SourceTopics returns the source topic of a group's retry topic, and any other topic as it is. It is nil if the
// configuration has no retry topic.
//
// The source topic stands in for the name only. A partition or an offset always belongs to the topic that has it.
type SourceTopics func(group, topic string) string

// Of calls s, which may be nil.
func (s SourceTopics) Of(group, topic string) string {
	if s == nil || topic == "" {
		return topic
	}
	return s(group, topic)
}

// OfBytes is Of for a group in a request. It allocates nothing if s is nil.
func (s SourceTopics) OfBytes(group []byte, topic string) string {
	if s == nil {
		return topic
	}
	return s.Of(string(group), topic)
}
