package codec

// shape describes the encoding of an array's elements, for each layout. It is learnt from a walk over one element. It
// has two uses: to refuse counts that are too large for the remaining bytes, and to skip over elements that are not
// needed yet.
type shape [layouts]struct {
	least int // size of the smallest element, in bytes
	steps []step
}

// The shapes of all elements.
var (
	int32Shape, ackTopicShape, ackPartitionShape, ackBatchShape, forgottenTopicShape, ackResultTopicShape, ackResultShape,
	fetchResultTopicShape, fetchResultShape, acquiredRecordShape, nodeEndpointShape, listenerShape shape
)

// This cannot be done in the declarations, because walks refer to shapes, and shapes are made from walks. Inner
// elements must come first.
func init() {
	learn(&int32Shape, int32(0))
	learn(&ackBatchShape, AckBatch{})
	learn(&ackPartitionShape, AckPartition{})
	learn(&ackTopicShape, AckTopic{})
	learn(&forgottenTopicShape, ForgottenTopic{})
	learn(&ackResultShape, NewAckResult(0, 0))
	learn(&ackResultTopicShape, AckResultTopic{})
	learn(&acquiredRecordShape, AcquiredRecord{})
	learn(&fetchResultShape, FetchResult{})
	learn(&fetchResultTopicShape, FetchResultTopic{})
	learn(&nodeEndpointShape, NodeEndpoint{})
	learn(&listenerShape, Listener{})
}

// learn encodes the smallest element, and observes how it is read.
func learn[T element](s *shape, smallest T) {
	for l := range s {
		w := walker{appending: true, layout: layout(l)}
		walkAll(&w, &smallest, 1)
		var steps learner
		r := walker{in: w.out, layout: layout(l), care: &care{tracer: &steps}}
		walkAll(&r, new(T), 1)
		s[l].least = len(w.out)
		s[l].steps = steps
	}
}

// step is one part to skip over.
type step struct {
	kind stepKind
	size int    // for stepFixed
	elem *shape // for stepArray
}

type stepKind uint8

const (
	fixed    stepKind = iota // size bytes with any content
	boolean                  // one byte, 0 or 1
	compact                  // a length plus one, then the bytes
	nullable                 // the same, or 0 for null
	elements                 // a count plus one, then the elements
	tags                     // an empty section of tagged fields
)

// learner is a Tracer that converts fields to steps.
type learner []step

// Field adds a step, or makes the last one longer.
func (l *learner) Field(f Field) {
	s := *l
	switch {
	case f.Type == Bool:
		s = append(s, step{kind: boolean})
	case f.Type == TagSection:
		s = append(s, step{kind: tags})
	case f.Type.nullable():
		s = append(s, step{kind: nullable})
	case f.Type == CompactString || f.Type == CompactInt8Array:
		s = append(s, step{kind: compact})
	case len(s) > 0 && s[len(s)-1].kind == fixed:
		s[len(s)-1].size += f.Len
	default:
		s = append(s, step{kind: fixed, size: f.Len})
	}
	*l = s
}

// Open adds a step for an array. The fields of structs are reported one by one.
func (l *learner) Open(f Field) {
	if f.Type == CompactArray {
		*l = append(*l, step{kind: elements, elem: f.elem})
	}
}

// Close does nothing.
func (l *learner) Close(int) {}

// skim skips n elements from offset pos of b, and returns where they end. It knows only the most common encodings. For anything else it returns false, and a walk is needed.
func (s *shape) skim(b []byte, p, n int, l layout) (int, bool) {
	steps := s[l%layouts].steps
	for ; n > 0; n-- {
		for i := range steps {
			step := &steps[i]
			switch step.kind {
			case fixed:
				p += step.size
				continue
			case boolean, tags:
				if p >= len(b) || b[p] > step.most() {
					return p, false
				}
				p++
				continue
			}
			c := 0
			ok := false
			c, p, ok = plainLength(b, p)
			if !ok {
				return p, false
			}
			switch {
			case step.kind == elements:
				if c == 0 || (c-1)*step.elem[l%layouts].least > len(b)-p {
					return p, false
				}
				p, ok = step.elem.skim(b, p, c-1, l)
				if !ok {
					return p, false
				}
			case c > 0:
				p += c - 1
			case step.kind == compact:
				return p, false
			}
		}
	}
	return p, p <= len(b)
}

// maxPlainByte returns the highest value that the byte of a boolean, or a tag count, may have without needing a walk.
func (s *step) most() byte {
	if s.kind == boolean {
		return 1
	}
	return 0
}

// plainLength reads a uvarint of one or two bytes. It returns false for longer ones, and for those with more bytes than
// necessary.
func plainLength(b []byte, p int) (v, next int, ok bool) {
	switch {
	case p >= len(b):
		return 0, p, false
	case b[p] < 0x80:
		return int(b[p]), p + 1, true
	case p+1 >= len(b) || b[p+1] == 0 || b[p+1] >= 0x80:
		return 0, p, false
	}
	return int(b[p]&0x7f) | int(b[p+1])<<7, p + 2, true
}
