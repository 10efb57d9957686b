package journal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sort"

	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// A compressed segment is an ordinary zstd file. Each frame has frameTextBytes bytes of text, and the last has the
// rest. An index follows in a skippable frame: the end of each frame, their number, the size of the text, and a CRC-32
// of those.
const (
	// compressedDir has a directory for each backlog, and its name is the version of the format. It is apart from the
	// plain segments, because release 0.5.0 removes their directory once it has sent them.
	compressedDir    = "compressed-v1"
	compressedSuffix = segmentSuffix + ".zst"
	tmpSegmentName   = ".draft"

	frameTextBytes   = 256 << 10
	skippableMagic   = 0x184D2A50
	indexTrailerSize = 4 + 8 + 4

	// uncompressedShare is the part of its limit up to which a backlog stays plain. So a sink that keeps up costs no
	// compression.
	uncompressedShare = 5
)

// Extent is the size of some lines.
type Extent struct{ Text, Disk int64 }

func (b *Backlog) compressedDirName() string { return filepath.Join(compressedDir, b.name) }

// firstUncompressedIndex returns the number of compressed segments.
func (b *Backlog) firstUncompressedIndex() int {
	return sort.Search(len(b.segments), func(i int) bool { return !b.segments[i].compressed })
}

// CompressedExtents returns what waits in each compressed segment, oldest first.
func (b *Backlog) CompressedExtents() (all []Extent) {
	for _, s := range b.segments[:b.firstUncompressedIndex()] {
		all = append(all, Extent{Text: s.unsentBytes(), Disk: s.diskSize})
	}
	return all
}

// Compress compresses the oldest plain segment if that is due, and reports whether it did. An error loses nothing.
func (b *Backlog) Compress() (bool, error) {
	if b.diskSize <= b.limit/uncompressedShare || b.compressFailed || b.lostErr != nil {
		return false, nil
	}

	i := b.firstUncompressedIndex()
	for i < len(b.segments) && b.segments[i].sealed && b.segments[i].unsentBytes() == 0 {
		b.deleteSegment(i)
	}

	if i == len(b.segments) || !b.segments[i].sealed {
		return false, nil
	}

	compressed, err := b.writeCompressedCopy(b.segments[i])
	if err != nil {
		b.compressFailed = true
		return false, fmt.Errorf("%s cannot be compressed, so fewer audit events fit: %w", b.segments[i].path(), err)
	}

	b.deleteSegment(i)
	b.insertSegment(i, compressed)
	return true, nil
}

// writeCompressedCopy writes the waiting lines of a plain segment to a new one. That gets its name only when it is
// whole.
func (b *Backlog) writeCompressedCopy(plain *segment) (*segment, error) {
	tmp, err := b.dir.openOrCreateFile(filepath.Join(b.compressedDirName(), tmpSegmentName), os.O_TRUNC)
	if err != nil {
		return nil, err
	}

	s := &segment{file: tmp, number: b.nextNumber, size: plain.unsentBytes(), sealed: true, compressed: true}
	name := filepath.Join(b.compressedDirName(), fmt.Sprintf("%016d%s", s.number, compressedSuffix))
	err = b.codec.compressSegment(s, plain)
	if err == nil {
		err = s.writeFrameIndex()
	}
	if err == nil {
		err = tmp.Sync() // the plain segment is removed next
	}

	err = errors.Join(err, tmp.Close()) // Windows renames no open file
	if err == nil {
		err = os.Rename(tmp.path(), b.dir.Path(name))
	}
	if err == nil {
		err = b.syncCompressedDirs()
	}
	if err == nil {
		s.file, err = b.dir.openOrCreateFile(name, 0)
	}

	if err != nil {
		_ = os.Remove(tmp.path())
		_ = os.Remove(b.dir.Path(name))
		return nil, err
	}
	return s, nil
}

// syncCompressedDirs syncs each directory on the way to the compressed segments, since all may be new.
func (b *Backlog) syncCompressedDirs() error {
	return errors.Join(files.SyncDir(b.dir.Path(b.compressedDirName())), files.SyncDir(b.dir.Path(compressedDir)),
		files.SyncDir(b.dir.Path(".")))
}

// finishInterruptedCompression removes a plain segment whose copy was whole when the process was killed. It compares
// the text, since an older release may have used the directory meanwhile, and numbers its segments anew.
func (b *Backlog) finishInterruptedCompression() {
	i := b.firstUncompressedIndex()
	if i == 0 || i == len(b.segments) || b.segments[i-1].size != b.segments[i].unsentBytes() {
		return
	}

	compressed := b.segments[i-1]
	plain := b.segments[i]
	original := make([]byte, frameTextBytes)
	for offset := int64(0); offset < compressed.size; offset += frameTextBytes {
		n, _ := plain.ReadAt(original, plain.sent+offset) // after an error, the texts differ
		if !bytes.Equal(original[:n], b.codec.decompressFrame(compressed, offset/frameTextBytes)) {
			return
		}
	}

	if errors.Join(compressed.Sync(), b.syncCompressedDirs()) != nil {
		b.deleteSegment(i - 1)
		return
	}
	b.deleteSegment(i)
}

func (s *segment) writeFrameIndex() error {
	var index []byte
	for _, end := range s.frameEnds {
		index = le.AppendUint32(index, end)
	}

	index = le.AppendUint32(index, uint32(len(s.frameEnds)))
	index = le.AppendUint64(index, uint64(s.size))
	index = le.AppendUint32(index, crc32.ChecksumIEEE(index))
	header := le.AppendUint32(nil, skippableMagic)
	header = le.AppendUint32(header, uint32(len(index)))
	n, err := s.Write(append(header, index...))
	s.diskSize += int64(n)
	return err
}

// readFrameIndex opens a segment as a compressed one. With a damaged index, it has only zeros, which Peek reports as a
// loss.
func (s *segment) readFrameIndex() {
	s.compressed = true
	s.size = max(s.diskSize, 1)
	var trailer [indexTrailerSize]byte
	if _, err := s.ReadAt(trailer[:], s.diskSize-indexTrailerSize); err != nil {
		return
	}

	frames := int64(le.Uint32(trailer[:]))
	length := 4*frames + indexTrailerSize
	if length > s.diskSize {
		return
	}

	index := make([]byte, length)
	_, err := s.ReadAt(index, s.diskSize-length)
	if err != nil || crc32.ChecksumIEEE(index[:length-4]) != le.Uint32(index[length-4:]) {
		return
	}

	s.size = int64(le.Uint64(trailer[4:]))
	for i := range frames {
		s.frameEnds = append(s.frameEnds, le.Uint32(index[4*i:]))
	}
}

// readDecompressedAt is ReadAt for the text of a segment. buf must not reach beyond its end.
func (b *Backlog) readDecompressedAt(s *segment, buf []byte, offset int64) (bytesRead int, err error) {
	if !s.compressed {
		return s.ReadAt(buf, offset)
	}
	for n := 0; n < len(buf); {
		offset := offset + int64(n)
		n += copy(buf[n:], b.codec.decompressFrame(s, offset/frameTextBytes)[offset%frameTextBytes:])
	}
	return len(buf), nil
}

// frameCodec writes and reads frames. The zero value is ready, and takes no memory.
type frameCodec struct {
	encoder     *zstd.Encoder
	decoder     *zstd.Decoder
	text, frame []byte
}

func (c *frameCodec) initOnce() {
	if c.text != nil {
		return
	}
	c.text = make([]byte, frameTextBytes)
	// Only invalid options give an error.
	c.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(frameTextBytes), zstd.WithLowerEncoderMem(true))
	c.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*frameTextBytes))
}

func (c *frameCodec) compressSegment(to, plain *segment) error {
	c.initOnce()
	for offset := plain.sent; offset < plain.size; offset += frameTextBytes {
		text := c.text[:min(frameTextBytes, plain.size-offset)]
		if _, err := plain.ReadAt(text, offset); err != nil {
			return err
		}
		c.frame = c.encoder.EncodeAll(text, c.frame[:0])
		if _, err := to.Write(c.frame); err != nil {
			return err
		}
		to.diskSize += int64(len(c.frame))
		to.frameEnds = append(to.frameEnds, uint32(to.diskSize))
	}

	return nil
}

// decompressFrame returns the text of a frame, which is valid until the next call. A damaged frame has zeros, like a
// plain file after a power cut, so it costs only its own lines.
func (c *frameCodec) decompressFrame(s *segment, i int64) []byte {
	c.initOnce()
	size := min(frameTextBytes, s.size-i*frameTextBytes)
	if i < int64(len(s.frameEnds)) {
		var start uint32
		if i > 0 {
			start = s.frameEnds[i-1]
		}
		frame := make([]byte, s.frameEnds[i]-start)
		n, _ := s.ReadAt(frame, int64(start)) // a part of a frame cannot be decoded
		text, err := c.decoder.DecodeAll(frame[:n], c.text[:0])
		if err == nil && int64(len(text)) == size {
			return text
		}
	}

	clear(c.text)
	return c.text[:size]
}
