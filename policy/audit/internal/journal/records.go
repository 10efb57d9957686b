package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

// The file "records" has a header, and then blocks. All numbers are little-endian.
//
//	header  magic, 32 bytes | settled, 8 | unsaved events, 8 | their first time, 8 | their last, 8 | length of stream, 2 | stream
//	block   number of the entry, 8 | tag, 8 | data, 240
//
// An entry takes as many blocks as it needs, anywhere in the file, so a request that waits long for its answer holds up
// no other. Free blocks are reused last in, first out, so few pages are resident.
//
// The tag of an entry's first block is the number of its last line, or 0 while it has none. The tag of a later block is
// its index, with the highest bit set. An entry is over once its line is at most "settled": one store ends many entries.
//
// The data of an entry begins with two commit marks, and goes on with the record. A mark has a length of the record, 4
// bytes, and the CRC-32C of that much, XORed with the entry's number, 4. The first mark is for the record as it was
// added, the second for the record with its answer.
const (
	recordsName = "records"
	draftName   = recordsName + ".new"
	magicPrefix = "ackproxy records "
	magic       = magicPrefix + "1\n"

	settledAt  = 32
	unsavedAt  = 40
	streamAt   = 64
	headerSize = 1024

	blockSize   = 256
	blockHeader = 16
	blockData   = blockSize - blockHeader
	tagAt       = 8
	laterBlock  = 1 << 63

	markSize  = 8
	marksSize = 2 * markSize

	growBy = 64 << 10
	// reservedBlocks are for responses and loss counts, so that a full file does not keep a loss from being recorded.
	reservedBlocks = 64
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// Unsaved counts acknowledgements that were forwarded although the file had no room for them, and that have no line yet.
type Unsaved struct {
	Events   uint64
	From, To time.Time
}

// records keeps a copy of entries in a file. The running process never reads the copy. If the file is lost, it writes a
// new one from the entries. The lock of the Journal guards all fields.
type records struct {
	dir    *Dir
	stream string
	limit  int64
	ledger fair.Ledger // covers the blocks that are not reserved

	file   *mappedFile // nil: there is none, and err says why
	err    error
	size   int64 // file size in bytes
	free   []int32
	owners []*Entry
	count  int // entries that have blocks
	number uint64

	settled uint64
	unsaved Unsaved
	block   [blockSize]byte
}

func blocksFor(bytes int) int { return (bytes + blockData - 1) / blockData }

func offsetOf(block int32) int64 { return headerSize + int64(block)*blockSize }

// add saves an entry if its owner has room for it, and for extra more bytes.
func (r *records) add(e *Entry, extra int) error {
	if r.file == nil {
		return r.err
	}
	n := blocksFor(len(e.Data) + extra)
	if !r.ledger.Allows(e.Owner, int64(n)*blockSize) {
		return ErrFull
	}
	if err := r.grow(n+reservedBlocks, false); err != nil {
		return err
	}
	r.place(e, n)
	if r.file == nil {
		r.remove(e)
		return r.err
	}
	return nil
}

// force saves an entry of the log itself, beyond all limits. If there is no file now, the next one gets it.
func (r *records) force(e *Entry) error {
	n := blocksFor(len(e.Data))
	if err := r.grow(n, true); err != nil {
		return err
	}
	r.place(e, n)
	return nil
}

// grow enlarges the file until the given number of blocks is free.
func (r *records) grow(n int, beyondLimit bool) error {
	for len(r.free) < n {
		size := r.size + growBy
		if !beyondLimit && r.size > 0 && size > r.limit {
			return ErrFull
		}
		if r.file != nil {
			if err := r.file.clear(r.size, size); err != nil { // err has the name under which the file was created
				return fmt.Errorf("%s cannot grow: %w", r.file.path(), cmp.Or(errors.Unwrap(err), err))
			}
		}
		first := int32(len(r.owners))
		end := int32((size - headerSize) / blockSize)
		for block := end - 1; block >= first; block-- {
			r.free = append(r.free, block)
			r.owners = append(r.owners, nil)
		}
		r.size = size
	}
	return nil
}

// place gives an entry free blocks, and writes it.
func (r *records) place(e *Entry, n int) {
	r.number++
	r.count++
	e.number = r.number
	e.fileRoom = r.ledger.Charge(e.Owner, int64(n)*blockSize)
	r.takeBlocks(e, n)
	r.owners[e.blocks[0]] = e
	commit(e)
	r.write(e, 0)
}

func (r *records) takeBlocks(e *Entry, n int) {
	rest := len(r.free) - n
	e.blocks = append(e.blocks, r.free[rest:]...)
	r.free = r.free[:rest]
}

// extend saves what was appended to an entry. If there is no room, the file keeps the entry as it was.
func (r *records) extend(e *Entry) {
	if more := blocksFor(len(e.Data)) - len(e.blocks); more > 0 {
		if r.grow(more+reservedBlocks/2, false) != nil {
			return
		}
		r.takeBlocks(e, more)
		r.recharge(e)
	}
	saved := e.saved
	commitAnswer(e)
	r.write(e, saved)
}

// recharge renews the grant of an entry whose owner or size has changed.
func (r *records) recharge(e *Entry) {
	r.ledger.Return(e.fileRoom)
	e.fileRoom = r.ledger.Charge(e.Owner, int64(len(e.blocks))*blockSize)
}

// commit sets the first commit mark.
func commit(e *Entry) {
	record := e.Record()
	le.PutUint32(e.Data, uint32(len(record)))
	le.PutUint32(e.Data[4:], checksum(record, e.number))
	e.saved = len(e.Data)
}

// commitAnswer sets the second commit mark. Its CRC goes on from that of the first.
func commitAnswer(e *Entry) {
	record := e.Record()
	first := le.Uint32(e.Data[4:]) ^ uint32(e.number)
	both := crc32.Update(first, castagnoli, record[le.Uint32(e.Data):])
	le.PutUint32(e.Data[markSize:], uint32(len(record)))
	le.PutUint32(e.Data[markSize+4:], both^uint32(e.number))
	e.saved = len(e.Data)
}

func checksum(record []byte, number uint64) uint32 {
	return crc32.Checksum(record, castagnoli) ^ uint32(number)
}

// write writes the data of an entry from an offset on, and then its commit marks.
func (r *records) write(e *Entry, from int) {
	if r.file == nil || r.file.change(r.size, func(memory []byte) { writeMapped(memory, e, from) }) {
		return
	}
	for i := blocksFor(e.saved) - 1; i >= 0; i-- {
		putHeader(r.block[:], e, i)
		n := copy(r.block[blockHeader:], e.Data[i*blockData:e.saved])
		r.store(r.block[:blockHeader+n], offsetOf(e.blocks[i]))
	}
}

func writeMapped(memory []byte, e *Entry, from int) {
	for at := from; at < e.saved; {
		index := at / blockData
		within := at % blockData
		block := memory[offsetOf(e.blocks[index]):][:blockSize]
		if within == 0 {
			putHeader(block, e, index)
		}
		at += copy(block[blockHeader+within:], e.Data[at:e.saved])
	}
	if from > 0 {
		copy(memory[offsetOf(e.blocks[0])+blockHeader:], e.Data[:marksSize])
	}
}

// putHeader puts the header of an entry's block with the given index.
func putHeader(block []byte, e *Entry, index int) {
	tag := laterBlock | uint64(index)
	if index == 0 {
		tag = e.Line
	}
	le.PutUint64(block, e.number)
	le.PutUint64(block[tagAt:], tag)
}

// store writes to the file. After an error, the file is abandoned, and Journal.Repair creates a new one.
func (r *records) store(b []byte, at int64) {
	if r.file == nil {
		return
	}
	if err := r.file.store(b, at); err != nil {
		r.abandon(err)
	}
}

func (r *records) storeNumber(n uint64, at int64) {
	le.PutUint64(r.block[:], n)
	r.store(r.block[:8], at)
}

func (r *records) abandon(why error) {
	if r.file != nil {
		_ = r.file.Close() // cause is the error that matters
	}
	r.file = nil
	r.err = why
}

// stamp saves the number of an entry's last line.
func (r *records) stamp(e *Entry) { r.storeNumber(e.Line, offsetOf(e.blocks[0])+tagAt) }

// settle ends all entries up to a line.
func (r *records) settle(line uint64) {
	r.settled = line
	r.storeNumber(line, settledAt)
}

// erase ends and removes an entry that has no line.
func (r *records) erase(e *Entry) {
	r.storeNumber(0, offsetOf(e.blocks[0]))
	r.remove(e)
}

// remove frees the blocks of an entry that is over.
func (r *records) remove(e *Entry) {
	r.count--
	r.owners[e.blocks[0]] = nil
	r.free = append(r.free, e.blocks...)
	r.ledger.Return(e.fileRoom)
	e.blocks = e.blocks[:0]
}

func (r *records) storeUnsaved() {
	b := r.block[:24]
	le.PutUint64(b, r.unsaved.Events)
	le.PutUint64(b[8:], uint64(r.unsaved.From.UnixNano()))
	le.PutUint64(b[16:], uint64(r.unsaved.To.UnixNano()))
	r.store(b, unsavedAt)
}

// create writes a new file with all entries, which replaces the one that has the name. If the disk has no room for
// both, it writes over the old one.
func (r *records) create() error {
	r.abandon(nil)
	if err := r.grow(reservedBlocks, true); err != nil {
		return err
	}
	err := r.fill(draftName)
	if err == nil {
		err = os.Rename(r.dir.Path(draftName), r.dir.Path(recordsName))
	}
	if err == nil {
		r.file.name = recordsName
		return nil
	}
	r.abandon(err)
	if !r.dir.IsOpen() || r.dir.Check() != nil { // the directory is not ours
		return err
	}
	_ = os.Remove(r.dir.Path(draftName)) // it may not exist
	if r.fill(recordsName) == nil {
		return nil
	}
	if r.file != nil { // the next process would take half a file for a damaged one
		_ = os.Remove(r.file.path())
	}
	r.abandon(err)
	return err
}

// fill opens a file as the present one, and writes everything to it.
func (r *records) fill(name string) error {
	f, err := r.dir.open(name, 0)
	if err != nil {
		return err
	}
	r.file = &mappedFile{file: f}
	if err := r.file.clear(0, r.size); err != nil {
		return err
	}
	if err := f.Truncate(r.size); err != nil {
		return err
	}
	r.file.memory = mapShared(f.File, max(r.size, r.limit))

	stream := r.stream[:min(len(r.stream), headerSize-streamAt-2)]
	header := make([]byte, streamAt, headerSize)
	copy(header, magic)
	header = le.AppendUint16(header, uint16(len(stream)))
	header = append(header, stream...)
	r.store(header, 0)
	r.settle(r.settled)
	r.storeUnsaved()
	for _, e := range r.owners {
		if e != nil {
			r.write(e, 0)
		}
	}
	if r.file == nil {
		return r.err
	}
	return nil
}

// damage returns what is wrong with a file of the given size, or nil.
func damage(f *file, size int64) error {
	var start [len(magic)]byte
	if !f.intact(size) {
		return fmt.Errorf("%s was removed, replaced or cut", f.path())
	}
	if _, err := f.ReadAt(start[:], 0); err != nil || !bytes.Equal(start[:], []byte(magic)) {
		return fmt.Errorf("%s was overwritten", f.path())
	}
	return nil
}

// close closes the file. If the next process would find nothing in it, it becomes the temporary file of that process, which then has space to count its losses, even if the disk fills in between.
func (r *records) close() error {
	f := r.file
	r.file = nil
	r.err = os.ErrClosed
	switch {
	case f == nil:
		return nil
	case r.count > 0 || r.unsaved.Events > 0 || !f.inPlace():
		return f.Close()
	}
	if err := f.Close(); err != nil {
		return err
	}
	draft := r.dir.Path(draftName)
	if os.Rename(f.path(), draft) == nil { // otherwise the next process finds the file, and nothing in it
		_ = os.Truncate(draft, growBy) // a larger one does as well
	}
	return nil
}
