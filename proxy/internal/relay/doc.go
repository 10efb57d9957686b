// Package relay moves frames between a client's socket and a broker's. A frame is four bytes of size, and that many
// bytes. The package knows nothing else of Kafka.
//
// It owns the sockets, their TLS sessions, the buffers and the event loops. It imports no other package of ackproxy,
// and reaches its user only through two interfaces: a [Handler] decides what happens to each frame, and an [Owner] how
// a connection ends.
//
// A [Conn] has a [Half] for each direction. A half reads into a pooled buffer, shows the frames to its handler in
// place, and writes a run of unchanged frames with one call. While it waits for input, it holds no buffer.
//
// On Linux, all connections share at most one event loop for each processor. Elsewhere, each half has a goroutine. A
// half that must wait for anything but its next frame detaches from its loop: it keeps the goroutine, and the loop goes
// on with a new one. The sockets stay with the loop, which passes their events on. The half returns as soon as it has
// nothing to read. So a handler calls [Half.PrepareWait] before it waits.
package relay
