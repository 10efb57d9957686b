package codec

// Tracer gets every field that a walk reads, in order. If a frame is Anomalous, it gets the fields before the one that
// could not be read. Every Open is followed by a Close.
type Tracer interface {
	// Field reports a single value.
	Field(f Field)
	// Open starts an array, an element of an array, or a struct. Its parts follow.
	Open(f Field)
	// Close ends what the latest open Open has started. end is the offset after it.
	Close(end int)
}

// Field describes a field for a Tracer.
type Field struct {
	Name  string // Kafka's name; "_tags" for parts of a section of tagged fields; empty for elements of an array
	Index int    // index of an array's element; otherwise -1
	At    int    // offset in the frame
	Len   int    // size in bytes, including a length prefix; for Open, only the bytes before the first part
	Depth int    // number of open Opens around it
	Type  Type
	Tag   int64 // number of an unknown tagged field; otherwise -1
	// Value depends on the type:
	//
	//   - all integers: an int64
	//   - Bool and Uuid: a bool and a UUID
	//   - strings, bytes, arrays of int8, and unknown tagged fields: a []byte that points into the frame; nil means
	//     null
	//   - CompactArray and TagSection: the number of parts, an int64
	//   - TagHeader: the number of the tag, an int64
	//   - Struct: nil
	Value any

	elem *elementShape // for a CompactArray
}

// Type is the type of a field in the protocol.
type Type uint8

// The types.
const (
	Bool Type = iota
	Int8
	Int16
	Uint16
	Int32
	Int64
	Uuid
	NullableString        // int16 length; -1: null
	CompactString         // uvarint: length plus one
	CompactNullableString // uvarint: length plus one; 0: null
	CompactNullableBytes  // uvarint: length plus one; 0: null
	CompactInt8Array      // uvarint: count plus one; then one byte for each
	CompactArray          // uvarint: count plus one; then the elements
	Struct
	TagSection  // uvarint: count; the tagged fields follow at the same depth
	TaggedField // an unknown tagged field: uvarint number, uvarint size, then the data
	TagHeader   // the start of a known tagged field: uvarint number, uvarint size; the field follows under its own name
)

var typeInfos = [...]struct {
	name, noun  string
	size, limit int
}{
	Bool:                  {name: "bool", size: 1},
	Int8:                  {name: "int8", size: 1},
	Int16:                 {name: "int16", size: 2},
	Uint16:                {name: "uint16", size: 2},
	Int32:                 {name: "int32", size: 4},
	Int64:                 {name: "int64", size: 8},
	Uuid:                  {name: "uuid", size: 16},
	NullableString:        {name: "nullable string", noun: "string"},
	CompactString:         {name: "compact string", noun: "string", limit: maxStringLen},
	CompactNullableString: {name: "compact nullable string", noun: "string", limit: maxStringLen},
	CompactNullableBytes:  {name: "compact nullable bytes", noun: "bytes", limit: 1<<31 - 1},
	CompactInt8Array:      {name: "compact array of int8", noun: "array", limit: maxElements},
	CompactArray:          {name: "compact array", noun: "array", limit: maxElements},
	Struct:                {name: "struct"},
	TagSection:            {name: "tag section"},
	TaggedField:           {name: "tagged field"},
	TagHeader:             {name: "tag header"},
}

// String returns the type's name, as in a hex dump.
func (t Type) String() string { return typeInfos[t].name }

func (t Type) fixedSize() int        { return typeInfos[t].size }
func (t Type) maxLength() int        { return typeInfos[t].limit }
func (t Type) nounForErrors() string { return typeInfos[t].noun }

func (t Type) isCompactNullable() bool {
	return t == CompactNullableString || t == CompactNullableBytes
}
