package codec

// elementShape describes the encoding of an array's elements, for each layout. It is learnt from a walk over one
// element. It has two uses: to refuse counts that are too large for the remaining bytes, and to skip over elements that
// are not needed yet.
type elementShape [layoutCount]struct {
	least int // size of the smallest element, in bytes
	steps []skipStep
}

// The shapes of all elements.
var (
	int32Shape, ackTopicShape, ackPartitionShape, ackBatchShape, forgottenTopicShape, ackResultTopicShape, ackResultShape,
	fetchResultTopicShape, fetchResultShape, acquiredRecordShape, nodeEndpointShape, listenerShape elementShape
)

// This cannot be done in the declarations, because walks refer to shapes, and shapes are made from walks. Inner
// elements must come first.
func init() {
	deriveShape(&int32Shape, int32(0))
	deriveShape(&ackBatchShape, AckBatch{})
	deriveShape(&ackPartitionShape, AckPartition{})
	deriveShape(&ackTopicShape, AckTopic{})
	deriveShape(&forgottenTopicShape, ForgottenTopic{})
	deriveShape(&ackResultShape, NewAckResult(0, 0))
	deriveShape(&ackResultTopicShape, AckResultTopic{})
	deriveShape(&acquiredRecordShape, AcquiredRecord{})
	deriveShape(&fetchResultShape, FetchResult{})
	deriveShape(&fetchResultTopicShape, FetchResultTopic{})
	deriveShape(&nodeEndpointShape, NodeEndpoint{})
	deriveShape(&listenerShape, Listener{})
}

// deriveShape encodes the smallest element, and observes how it is read.
func deriveShape[T element](s *elementShape, smallest T) {
	for l := range s {
		w := walker{appending: true, layout: optionalFields(l)}
		readOrWriteElements(&w, &smallest, 1)
		var steps stepRecorder
		r := walker{in: w.out, layout: optionalFields(l), diag: &diagnostics{tracer: &steps}}
		readOrWriteElements(&r, new(T), 1)
		s[l].least = len(w.out)
		s[l].steps = steps
	}
}

// skipStep is one part to skip over.
type skipStep struct {
	kind stepKind
	size int           // for stepFixed
	elem *elementShape // for stepArray
}

type stepKind uint8

const (
	stepFixed    stepKind = iota // size bytes with any content
	stepBool                     // one byte, 0 or 1
	stepCompact                  // a length plus one, then the bytes
	stepNullable                 // the same, or 0 for null
	stepArray                    // a count plus one, then the elements
	stepTags                     // an empty section of tagged fields
)

// stepRecorder is a Tracer that converts fields to steps.
type stepRecorder []skipStep

// Field adds a step, or makes the last one longer.
func (r *stepRecorder) Field(f Field) {
	s := *r
	switch {
	case f.Type == Bool:
		s = append(s, skipStep{kind: stepBool})
	case f.Type == TagSection:
		s = append(s, skipStep{kind: stepTags})
	case f.Type.isCompactNullable():
		s = append(s, skipStep{kind: stepNullable})
	case f.Type == CompactString || f.Type == CompactInt8Array:
		s = append(s, skipStep{kind: stepCompact})
	case len(s) > 0 && s[len(s)-1].kind == stepFixed:
		s[len(s)-1].size += f.Len
	default:
		s = append(s, skipStep{kind: stepFixed, size: f.Len})
	}

	*r = s
}

// Open adds a step for an array. The fields of structs are reported one by one.
func (r *stepRecorder) Open(f Field) {
	if f.Type == CompactArray {
		*r = append(*r, skipStep{kind: stepArray, elem: f.elem})
	}
}

// Close does nothing.
func (r *stepRecorder) Close(int) {}

// trySkipElements skips n elements from offset pos of b, and returns where they end. It knows only the most common
// encodings. For anything else it returns false, and a walk is needed.
func (s *elementShape) trySkipElements(b []byte, pos, n int, l optionalFields) (endPos int, wereSkipped bool) {
	steps := s[l%layoutCount].steps
	for ; n > 0; n-- {
		for i := range steps {
			step := &steps[i]
			switch step.kind {
			case stepFixed:
				pos += step.size
				continue
			case stepBool, stepTags:
				if pos >= len(b) || b[pos] > step.maxPlainByte() {
					return pos, false
				}
				pos++
				continue
			}

			length := 0
			ok := false
			length, pos, ok = readShortUvarint(b, pos)
			if !ok {
				return pos, false
			}

			switch {
			case step.kind == stepArray:
				if length == 0 || (length-1)*step.elem[l%layoutCount].least > len(b)-pos {
					return pos, false
				}
				pos, ok = step.elem.trySkipElements(b, pos, length-1, l)
				if !ok {
					return pos, false
				}
			case length > 0:
				pos += length - 1
			case step.kind == stepCompact:
				return pos, false
			}
		}
	}

	return pos, pos <= len(b)
}

// maxPlainByte returns the highest value that the byte of a boolean, or a tag count, may have without needing a walk.
func (s *skipStep) maxPlainByte() byte {
	if s.kind == stepBool {
		return 1
	}
	return 0
}

// readShortUvarint reads a uvarint of one or two bytes. It returns false for longer ones, and for those with more bytes
// than necessary.
func readShortUvarint(b []byte, p int) (v, next int, ok bool) {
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
