package codec

import (
	"encoding/binary"
	"iter"
	"slices"
)

// element is a type that arrays can contain.
type element interface {
	int32 | AckTopic | AckPartition | AckBatch | ForgottenTopic | AckResultTopic | AckResult | FetchResultTopic | FetchResult |
		AcquiredRecord | NodeEndpoint | Listener
}

// readOrWriteElements walks elementPtr count times, as consecutive elements of an array. It uses a switch over concrete
// types instead of an interface method, because calls through an interface would move every element to the heap.
func readOrWriteElements(w *walker, elementPtr any, count int) {
	switch v := elementPtr.(type) {
	case *int32:
		for w.countDownElements(&count) {
			w.walkInt32("", v)
		}
	case *AckTopic:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *AckPartition:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *AckBatch:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *ForgottenTopic:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *AckResultTopic:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *AckResult:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *FetchResultTopic:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *FetchResult:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *AcquiredRecord:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *NodeEndpoint:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	case *Listener:
		for w.countDownElements(&count) {
			v.walkFields(w)
		}
	default:
		panic("codec: an element without a case in readOrWriteElements")
	}
}

func (w *walker) countDownElements(remaining *int) (hasNext bool) {
	*remaining--
	return *remaining >= 0 && !w.stopped
}

// Array is a view of an array in a frame, or an array built with Append. The zero value is empty. It stores the bytes,
// and decodes the elements again each time it is iterated. So an array never takes more memory than its bytes. An array
// from a decoded message is valid until the bytes of the frame change.
//
// An Array behaves like a slice: copies share their bytes, and you may append to only one of them.
type Array[T element] struct {
	raw    []byte
	n      int32
	layout optionalFields
}

// Len returns the number of elements.
func (a Array[T]) Len() int { return int(a.n) }

// All iterates over the elements, in order.
func (a Array[T]) All() iter.Seq[T] {
	// Small enough to be inlined, so that the function stays on the caller's stack.
	return func(yield func(T) bool) { forEachElement(a, yield) }
}

func forEachElement[T element](a Array[T], yield func(T) bool) {
	var e T
	for ; a.n > 0; a.n-- {
		size := tryReadUntaggedElement(&e, a.raw, a.layout)
		if size == 0 {
			break
		}
		a.raw = a.raw[size:]
		if !yield(e) || a.n == 1 {
			return
		}
	}

	w := a.newElementReader()
	for range a.n {
		readOrWriteElements(&w, &e, 1)
		if w.stopped || !yield(e) {
			return
		}
	}
}

func (a Array[T]) newElementReader() walker { return walker{fast: a.raw, in: a.raw, layout: a.layout} }

// Append adds an element at the end. If the array comes from a decoded message, it is copied first: the frame is never
// changed.
func (a *Array[T]) Append(e T) {
	if a.layout != builtLayout {
		old := *a
		*a = Array[T]{layout: builtLayout}
		for e := range old.All() {
			a.Append(e)
		}
	}
	w := walker{appending: true, out: a.raw, layout: builtLayout}
	readOrWriteElements(&w, &e, 1)
	a.raw = w.out
	a.n++
}

// walkArray walks an array. s is the shape of its elements.
func walkArray[T element](w *walker, name string, a *Array[T], s *elementShape) {
	if w.appending {
		appendArray(w, a)
		return
	}

	at := w.pos
	n, ok := w.readArrayLen(name, s[w.layout%layoutCount].least)
	if !ok {
		return
	}

	start := w.pos
	if w.diag != nil {
		w.openArray(Field{Name: name, At: at, Len: w.pos - at, Type: CompactArray, Value: int64(n), elem: s})
		walkElementsWithDiagnostics(w, a, n)
		w.leaveNested()
	} else if end, ok := s.trySkipElements(w.fast, start, n, w.layout); ok {
		w.pos = end
	} else {
		readOrWriteElements(w, new(T), n)
	}

	*a = Array[T]{raw: w.in[start:w.pos:w.pos], n: int32(n), layout: w.layout}
}

func appendArray[T element](w *walker, a *Array[T]) {
	w.out = binary.AppendUvarint(w.out, uint64(a.n)+1)
	w.out = slices.Grow(w.out, len(a.raw))
	for e := range a.All() {
		readOrWriteElements(w, &e, 1)
	}
}

// walkElementsWithDiagnostics reads n elements, and keeps track of the current one.
func walkElementsWithDiagnostics[T element](w *walker, a *Array[T], n int) {
	var e T
	_, plain := any(&e).(*int32)
	here := len(w.diag.path) - 1
	for i := 0; i < n && !w.stopped; i++ {
		w.diag.path[here].index = i
		if !plain {
			w.openField(Field{At: w.pos, Type: Struct})
		}
		readOrWriteElements(w, &e, 1)
		if !plain {
			w.closeField()
		}
	}

	w.diag.path[here].index = -1
}

// openArray starts an array. leaveNested ends it.
func (w *walker) openArray(f Field) {
	w.openField(f)
	w.diag.path = append(w.diag.path, pathSegment{name: f.Name, index: -1})
}
