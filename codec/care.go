package codec

import "fmt"

// care is the additional state of a diagnostic walk: its position, the first problem, and the tracer.
type care struct {
	at      int     // offset of the walked bytes in the frame
	path    []level // the arrays and structs that are open
	depth   int     // how many Opens the tracer has seen without a Close
	outcome Outcome
	problem *Problem
	tracer  Tracer
}

// level is one name in a path.
type level struct {
	name  string
	index int // of the current element; -1: not inside an element
}

// note stores a problem if it is the first one of its kind. A problem that brokers refuse replaces one that they
// tolerate.
func (c *care) note(o Outcome, name string, at int, format string, args []int) {
	if o <= c.outcome {
		return
	}
	list := make([]any, len(args))
	for i, a := range args {
		list[i] = a
	}
	c.outcome = o
	c.problem = &Problem{Reason: fmt.Sprintf(format, list...), At: c.at + at, Field: c.where(name)}
}

// where returns the path of a field, such as "Topics[0].Partitions[1].PartitionIndex". Elements have no names of their
// own.
func (c *care) where(name string) string {
	path := ""
	for _, l := range c.path {
		path = join(path, l.name)
		if l.index >= 0 {
			path += fmt.Sprintf("[%d]", l.index)
		}
	}
	return join(path, name)
}

func join(path, name string) string {
	if path == "" || name == "" {
		return path + name
	}
	return path + "." + name
}

// value reports a field to the tracer. f.At and end are offsets in the walked bytes.
func (c *care) value(f Field, end int) {
	f.Len = end - f.At
	c.tracer.Field(c.placed(f))
}

// open reports a field with parts to the tracer. traceClose reports its end.
func (c *care) open(f Field) {
	c.tracer.Open(c.placed(f))
	c.depth++
}

func (c *care) close(end int) {
	c.depth--
	c.tracer.Close(c.at + end)
}

func (c *care) placed(f Field) Field {
	f.At += c.at
	f.Depth = c.depth
	f.Index = -1
	if n := len(c.path); n > 0 && f.Name == "" {
		f.Index = c.path[n-1].index
	}
	if f.Type != TaggedField {
		f.Tag = -1
	}
	return f
}

// enterStruct and leaveNested must surround the fields of a struct that is not an element of an array. enterStruct returns false if the walk has stopped.
func (w *walker) enter(name string) bool {
	if w.care != nil && !w.stopped {
		w.openField(Field{Name: name, At: w.pos, Type: Struct})
		w.care.path = append(w.care.path, level{name: name, index: -1})
	}
	return !w.stopped
}

func (w *walker) leave() {
	if w.care == nil {
		return
	}
	w.care.path = w.care.path[:len(w.care.path)-1]
	w.closeField()
}

func (w *walker) openField(f Field) {
	if w.care.tracer != nil {
		w.care.open(f)
	}
}

func (w *walker) closeField() {
	if w.care.tracer != nil {
		w.care.close(w.pos)
	}
}

func (w *walker) tracing() bool { return w.care != nil && w.care.tracer != nil && !w.stopped }
