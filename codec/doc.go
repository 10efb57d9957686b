// Package codec reads and writes the frames of the Kafka protocol that concern share groups (KIP-932). These are the
// headers of every API, and the requests and responses ShareFetch, ShareAcknowledge, AddRaftVoter, and the proposed
// TxnShareAcknowledge (KIP-1289). It uses only the standard library. Start with a message such as [ShareFetchRequest],
// or with [Inspect] for a whole frame.
//
// # Outcomes
//
// A proxy that looks at acknowledgements must read a frame exactly as the broker does. Otherwise a client could hide
// acknowledgements from it. Brokers accept more than a strict decoder would: bytes after the body, tagged fields that
// are repeated or out of order, lengths with more bytes than necessary, or a bool of 2. So every Decode has one of four
// outcomes:
//
//	Exact      nothing is left over, and Append gives the same bytes
//	Tolerated  a broker accepts it: the message has what the broker reads, and the Problem says what is unusual
//	Anomalous  a broker closes the connection: the message is empty, and the Problem says where and why
//	Opaque     a key or version that this package does not decode
//
// Append always writes the canonical form. If it encodes a Tolerated message, the result is Exact and has the same
// meaning.
//
// # Memory
//
// Decode checks the whole body without allocating. Strings and records are slices of the frame. An Array stores the
// bytes of its elements, and decodes them when it is iterated. So a range of offsets from 0 to 2^63-2 takes only one
// batch, and the size of the frame limits the memory, whatever the counts in it claim. Decoded messages are valid until
// the bytes of the frame change. To edit a message, build new arrays with Append, and assign them. Unknown tagged
// fields are kept.
//
// # Walks
//
// Each struct has a method walkFields, which lists its fields in the order of the protocol, with simple conditions for
// versions. The same method is used to read, to append and to trace: the walker decides which. Decode first makes a
// fast and strict walk. Only if that fails does it walk again, with diagnostics, to find the name and place of the
// problem. When the program starts, it learns from these methods how to skip over elements (see shape), so that nothing
// has to be defined twice.
//
// # How to add a message
//
//  1. Create a file with the struct, its highest version, Decode, Append and walkFields. Some fields of array elements
//     may exist only in some versions or messages. Each of those needs a bit of layout, because elements know nothing
//     else about their message.
//  2. Add the message to the constraint message, and to the switch in readOrWriteMessage. Add its elements to element,
//     readOrWriteElements and the shapes.
//  3. Add its key to Inspection.selectBodyReader.
//  4. Add golden frames to testdata and a fuzz test with its counter method. If kmsg has the message, add a line to
//     TestAgainstKmsg.
package codec
