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
//	header  magic, 24 bytes | size, 8 | settled, 8 | unsaved events, 8 | their first time, 8 | their last, 8 | length of stream, 2 | stream
//	block   number of the entry, 8 | tag, 8 | data, 240
//
// The file has at least the size in its header, unless it was cut. Releases before 0.12.0 write 0, and ignore it.
//
// An entry takes as many blocks as it needs, anywhere in the file, so a request that waits long for its response holds
// up no other. Free blocks are reused last in, first out, so few pages are resident.
//
// The tag of an entry's first block is the number of its last line, or 0 while it has none. The tag of a later block is
// its index, with the highest bit set. An entry is over once its line is at most "settled": one store ends many
// entries.
//
// The data of an entry begins with two commit marks, and goes on with the record. A mark has a length of the record, 4
// bytes, and the CRC-32C of that much, XORed with the entry's number, 4. The first mark is for the record as it was
// added, the second for the record with its response.
const (
	recordsName    = "records"
	tmpRecordsName = recordsName + ".new"
	magicPrefix    = "ackproxy records "
	magic          = magicPrefix + "1\n"

	sizeOffset    = 24
	settledOffset = 32
	unsavedOffset = 40
	streamOffset  = 64
	headerSize    = 1024

	blockSize      = 256
	blockHeader    = 16
	blockData      = blockSize - blockHeader
	tagOffset      = 8
	laterBlockFlag = 1 << 63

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

// Unsaved counts acknowledgements that were forwarded although the file had no room for them, and that have no line
// yet.
type Unsaved struct {
	Events   uint64
	From, To time.Time
}

// recordFile keeps a copy of entries in a file. The running process never reads the copy. If the file is lost, it
// writes a new one from the entries. The lock of the Journal guards all fields.
type recordFile struct {
	dir      *Dir
	stream   string
	maxBytes int64
	quota    fair.Quota // covers the blocks that are not reserved

	file              *mappedFile // nil: there is none, and err says why
	err               error
	size              int64 // file size in bytes
	freeBlocks        []int32
	entryByFirstBlock []*Entry
	entryCount        int // entries that have blocks
	lastEntryNumber   uint64

	settled uint64
	unsaved Unsaved
	block   [blockSize]byte
}

func blocksNeeded(bytes int) int { return (bytes + blockData - 1) / blockData }

func blockFileOffset(block int32) int64 { return headerSize + int64(block)*blockSize }

// addWithinQuota saves an entry if its owner has room for it, and for extra more bytes.
func (r *recordFile) addWithinQuota(e *Entry, extraBytes int) error {
	if r.file == nil {
		return r.err
	}

	n := blocksNeeded(len(e.Data) + extraBytes)
	if !r.quota.Admit(e.Owner, int64(n)*blockSize) {
		return ErrFull
	}
	if err := r.ensureFreeBlocks(n+reservedBlocks, false); err != nil {
		return err
	}

	r.allocateAndWrite(e, n)
	if r.file == nil {
		r.freeEntryBlocks(e)
		return r.err
	}
	return nil
}

// addIgnoringLimits saves an entry of the log itself, beyond all limits. If there is no file now, the next one gets it.
func (r *recordFile) addIgnoringLimits(e *Entry) error {
	n := blocksNeeded(len(e.Data))
	if err := r.ensureFreeBlocks(n, true); err != nil {
		return err
	}
	r.allocateAndWrite(e, n)
	return nil
}

// ensureFreeBlocks enlarges the file until the given number of blocks is free.
func (r *recordFile) ensureFreeBlocks(blocks int, beyondLimit bool) error {
	for len(r.freeBlocks) < blocks {
		size := r.size + growBy
		if !beyondLimit && r.size > 0 && size > r.maxBytes {
			return ErrFull
		}
		if r.file != nil {
			if err := r.file.writeZeros(r.size, size); err != nil { // err has the name under which the file was created
				return fmt.Errorf("%s cannot grow: %w", r.file.path(), cmp.Or(errors.Unwrap(err), err))
			}
		}

		first := int32(len(r.entryByFirstBlock))
		end := int32((size - headerSize) / blockSize)
		for block := end - 1; block >= first; block-- {
			r.freeBlocks = append(r.freeBlocks, block)
			r.entryByFirstBlock = append(r.entryByFirstBlock, nil)
		}
		r.size = size
		r.writeUint64At(uint64(size), sizeOffset)
	}

	return nil
}

// allocateAndWrite gives an entry free blocks, and writes it.
func (r *recordFile) allocateAndWrite(e *Entry, blocks int) {
	r.lastEntryNumber++
	r.entryCount++
	e.number = r.lastEntryNumber
	e.fileGrant = r.quota.Charge(e.Owner, int64(blocks)*blockSize)
	r.assignFreeBlocks(e, blocks)
	r.entryByFirstBlock[e.blocks[0]] = e
	setRequestCommitMark(e)
	r.writeEntry(e, 0)
}

func (r *recordFile) assignFreeBlocks(e *Entry, n int) {
	rest := len(r.freeBlocks) - n
	e.blocks = append(e.blocks, r.freeBlocks[rest:]...)
	r.freeBlocks = r.freeBlocks[:rest]
}

// saveAppendedResponse saves what was appended to an entry. If there is no room, the file keeps the entry as it was.
func (r *recordFile) saveAppendedResponse(e *Entry) {
	if more := blocksNeeded(len(e.Data)) - len(e.blocks); more > 0 {
		if r.ensureFreeBlocks(more+reservedBlocks/2, false) != nil {
			return
		}
		r.assignFreeBlocks(e, more)
		r.renewQuotaGrant(e)
	}
	saved := e.savedBytes
	setResponseCommitMark(e)
	r.writeEntry(e, saved)
}

// renewQuotaGrant renews the grant of an entry whose owner or size has changed.
func (r *recordFile) renewQuotaGrant(e *Entry) {
	r.quota.Return(e.fileGrant)
	e.fileGrant = r.quota.Charge(e.Owner, int64(len(e.blocks))*blockSize)
}

// setRequestCommitMark sets the first commit mark.
func setRequestCommitMark(e *Entry) {
	record := e.Record()
	le.PutUint32(e.Data, uint32(len(record)))
	le.PutUint32(e.Data[4:], recordChecksum(record, e.number))
	e.savedBytes = len(e.Data)
}

// setResponseCommitMark sets the second commit mark. Its CRC goes on from the CRC of the first.
func setResponseCommitMark(e *Entry) {
	record := e.Record()
	first := le.Uint32(e.Data[4:]) ^ uint32(e.number)
	both := crc32.Update(first, castagnoli, record[le.Uint32(e.Data):])
	le.PutUint32(e.Data[markSize:], uint32(len(record)))
	le.PutUint32(e.Data[markSize+4:], both^uint32(e.number))
	e.savedBytes = len(e.Data)
}

func recordChecksum(record []byte, number uint64) uint32 {
	return crc32.Checksum(record, castagnoli) ^ uint32(number)
}

// writeEntry writes the data of an entry from an offset on, and then its commit marks.
func (r *recordFile) writeEntry(e *Entry, dataOffset int) {
	if r.file == nil || r.file.tryWriteMapping(r.size, func(memory []byte) {
		writeEntryToMapping(memory, e, dataOffset)
	}) {
		return
	}
	for i := blocksNeeded(e.savedBytes) - 1; i >= 0; i-- {
		putBlockHeader(r.block[:], e, i)
		n := copy(r.block[blockHeader:], e.Data[i*blockData:e.savedBytes])
		r.writeAtOrAbandonFile(r.block[:blockHeader+n], blockFileOffset(e.blocks[i]))
	}
}

func writeEntryToMapping(memory []byte, e *Entry, from int) {
	for at := from; at < e.savedBytes; {
		index := at / blockData
		within := at % blockData
		block := memory[blockFileOffset(e.blocks[index]):][:blockSize]
		if within == 0 {
			le.PutUint64(block, 0) // the block may have belonged to another entry
		}
		if within == 0 && index > 0 {
			putBlockHeader(block, e, index)
		}
		at += copy(block[blockHeader+within:], e.Data[at:e.savedBytes])
	}

	// An entry appears only when it is complete. So a wrong checksum means damage, and never a kill during the write.
	firstBlock := memory[blockFileOffset(e.blocks[0]):]
	if from == 0 {
		putBlockHeader(firstBlock, e, 0)
	} else {
		copy(firstBlock[blockHeader:], e.Data[:marksSize])
	}
}

// putBlockHeader puts the header of an entry's block with the given index.
func putBlockHeader(block []byte, e *Entry, index int) {
	tag := laterBlockFlag | uint64(index)
	if index == 0 {
		tag = e.LastSeq
	}
	le.PutUint64(block[tagOffset:], tag)
	le.PutUint64(block, e.number) // last, because it makes the block count
}

// writeAtOrAbandonFile writes to the file. After an error, the file is abandoned, and Journal.Repair creates a new one.
func (r *recordFile) writeAtOrAbandonFile(b []byte, offset int64) {
	if r.file == nil {
		return
	}
	if err := r.file.writeMappedOrDirect(b, offset); err != nil {
		r.abandonFile(err)
	}
}

func (r *recordFile) writeUint64At(n uint64, offset int64) {
	le.PutUint64(r.block[:], n)
	r.writeAtOrAbandonFile(r.block[:8], offset)
}

func (r *recordFile) abandonFile(cause error) {
	if r.file != nil {
		_ = r.file.Close() // cause is the error that matters
	}
	r.file = nil
	r.err = cause
}

// writeLastSeq saves the number of an entry's last line.
func (r *recordFile) writeLastSeq(e *Entry) {
	r.writeUint64At(e.LastSeq, blockFileOffset(e.blocks[0])+tagOffset)
}

// writeSettledSeq ends all entries up to a line.
func (r *recordFile) writeSettledSeq(seq uint64) {
	r.settled = seq
	r.writeUint64At(seq, settledOffset)
}

// eraseEntry ends and removes an entry that has no line.
func (r *recordFile) eraseEntry(e *Entry) {
	r.writeUint64At(0, blockFileOffset(e.blocks[0]))
	r.freeEntryBlocks(e)
}

// freeEntryBlocks frees the blocks of an entry that is over.
func (r *recordFile) freeEntryBlocks(e *Entry) {
	r.entryCount--
	r.entryByFirstBlock[e.blocks[0]] = nil
	r.freeBlocks = append(r.freeBlocks, e.blocks...)
	r.quota.Return(e.fileGrant)
	e.blocks = e.blocks[:0]
}

func (r *recordFile) writeUnsavedEventCount() {
	b := r.block[:24]
	le.PutUint64(b, r.unsaved.Events)
	le.PutUint64(b[8:], uint64(r.unsaved.From.UnixNano()))
	le.PutUint64(b[16:], uint64(r.unsaved.To.UnixNano()))
	r.writeAtOrAbandonFile(b, unsavedOffset)
}

// recreateFile writes a new file with all entries, which replaces the one that has the name. If the disk has no room
// for both, it writes over the old one.
func (r *recordFile) recreateFile() error {
	r.abandonFile(nil)
	if err := r.ensureFreeBlocks(reservedBlocks, true); err != nil {
		return err
	}

	err := r.openAndWriteHeaderAndEntries(tmpRecordsName)
	if err == nil {
		err = os.Rename(r.dir.Path(tmpRecordsName), r.dir.Path(recordsName))
	}
	if err == nil {
		r.file.name = recordsName
		return nil
	}

	r.abandonFile(err)
	if !r.dir.IsOpen() || r.dir.Repair() != nil { // the directory is not ours
		return err
	}

	_ = os.Remove(r.dir.Path(tmpRecordsName)) // it may not exist
	if r.openAndWriteHeaderAndEntries(recordsName) == nil {
		return nil
	}
	if r.file != nil { // the next process would take half a file for a damaged one
		_ = os.Remove(r.file.path())
	}

	r.abandonFile(err)
	return err
}

// openAndWriteHeaderAndEntries opens a file as the present one, and writes everything to it.
func (r *recordFile) openAndWriteHeaderAndEntries(name string) error {
	f, err := r.dir.openOrCreateFile(name, 0)
	if err != nil {
		return err
	}

	r.file = &mappedFile{file: f}
	if err := r.file.writeZeros(0, r.size); err != nil {
		return err
	}
	if err := f.Truncate(r.size); err != nil {
		return err
	}

	r.file.memory = mapShared(f.File, max(r.size, r.maxBytes))

	stream := r.stream[:min(len(r.stream), headerSize-streamOffset-2)]
	header := make([]byte, streamOffset, headerSize)
	copy(header, magic)
	le.PutUint64(header[sizeOffset:], uint64(r.size))
	header = le.AppendUint16(header, uint16(len(stream)))
	header = append(header, stream...)
	r.writeAtOrAbandonFile(header, 0)
	r.writeSettledSeq(r.settled)
	r.writeUnsavedEventCount()

	for _, e := range r.entryByFirstBlock {
		if e != nil {
			r.writeEntry(e, 0)
		}
	}

	if r.file == nil {
		return r.err
	}
	return nil
}

// checkRecordFileIntact returns what is wrong with a file of the given size, or nil.
func checkRecordFileIntact(f *file, size int64) error {
	var start [len(magic)]byte
	if !f.isAtPathWithMinSize(size) {
		return fmt.Errorf("%s was removed, replaced or cut", f.path())
	}
	if _, err := f.ReadAt(start[:], 0); err != nil || !bytes.Equal(start[:], []byte(magic)) {
		return fmt.Errorf("%s was overwritten", f.path())
	}
	return nil
}

// close closes the file. If the next process would find nothing in it, it becomes the temporary file of that process,
// which then has space to count its losses, even if the disk fills in between.
func (r *recordFile) close() error {
	f := r.file
	r.file = nil
	r.err = os.ErrClosed

	switch {
	case f == nil:
		return nil
	case r.entryCount > 0 || r.unsaved.Events > 0 || !f.isStillAtPath():
		return f.Close()
	}

	if err := f.Close(); err != nil {
		return err
	}

	tmpPath := r.dir.Path(tmpRecordsName)
	if os.Rename(f.path(), tmpPath) == nil { // otherwise the next process finds the file, and nothing in it
		_ = os.Truncate(tmpPath, growBy) // a larger one does as well
	}
	return nil
}
