package codec

import "fmt"

// diagnostics is the additional state of a diagnostic walk: its position, the first problem, and the tracer.
type diagnostics struct {
	frameOffset int           // offset of the walked bytes in the frame
	path        []pathSegment // the arrays and structs that are open
	depth       int           // how many Opens the tracer has seen without a Close
	outcome     Outcome
	problem     *Problem
	tracer      Tracer
}

// pathSegment is one name in a path.
type pathSegment struct {
	name  string
	index int // the position of the current element; -1: not inside an element
}

// recordProblem stores a problem if it is the first one of its kind. A problem that brokers refuse replaces one that
// they tolerate.
func (d *diagnostics) recordProblem(outcome Outcome, name string, at int, format string, args []int) {
	if outcome <= d.outcome {
		return
	}
	list := make([]any, len(args))
	for i, a := range args {
		list[i] = a
	}
	d.outcome = outcome
	d.problem = &Problem{Reason: fmt.Sprintf(format, list...), At: d.frameOffset + at, Field: d.fieldPath(name)}
}

// fieldPath returns the path of a field, such as "Topics[0].Partitions[1].PartitionIndex". Elements have no names of
// their own.
func (d *diagnostics) fieldPath(name string) string {
	path := ""
	for _, l := range d.path {
		path = joinFieldPath(path, l.name)
		if l.index >= 0 {
			path += fmt.Sprintf("[%d]", l.index)
		}
	}
	return joinFieldPath(path, name)
}

func joinFieldPath(path, name string) string {
	if path == "" || name == "" {
		return path + name
	}
	return path + "." + name
}

// traceValue reports a field to the tracer. f.At and end are offsets in the walked bytes.
func (d *diagnostics) traceValue(f Field, end int) {
	f.Len = end - f.At
	d.tracer.Field(d.withFramePosition(f))
}

// traceOpen reports a field with parts to the tracer. traceClose reports its end.
func (d *diagnostics) traceOpen(f Field) {
	d.tracer.Open(d.withFramePosition(f))
	d.depth++
}

func (d *diagnostics) traceClose(end int) {
	d.depth--
	d.tracer.Close(d.frameOffset + end)
}

func (d *diagnostics) withFramePosition(f Field) Field {
	f.At += d.frameOffset
	f.Depth = d.depth
	f.Index = -1
	if n := len(d.path); n > 0 && f.Name == "" {
		f.Index = d.path[n-1].index
	}
	if f.Type != TaggedField {
		f.Tag = -1
	}
	return f
}

// enterStruct and leaveNested must surround the fields of a struct that is not an element of an array. enterStruct
// returns false if the walk has stopped.
func (w *walker) enterStruct(name string) (canContinue bool) {
	if w.diag != nil && !w.stopped {
		w.openField(Field{Name: name, At: w.pos, Type: Struct})
		w.diag.path = append(w.diag.path, pathSegment{name: name, index: -1})
	}
	return !w.stopped
}

func (w *walker) leaveNested() {
	if w.diag == nil {
		return
	}
	w.diag.path = w.diag.path[:len(w.diag.path)-1]
	w.closeField()
}

func (w *walker) openField(f Field) {
	if w.diag.tracer != nil {
		w.diag.traceOpen(f)
	}
}

func (w *walker) closeField() {
	if w.diag.tracer != nil {
		w.diag.traceClose(w.pos)
	}
}

func (w *walker) isTracing() bool { return w.diag != nil && w.diag.tracer != nil && !w.stopped }
