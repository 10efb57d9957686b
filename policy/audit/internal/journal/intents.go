package journal

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sync"
)

// The file of intents consists of slots. An intent takes as many as it needs, anywhere in the file, so a request that
// waits long for its answer holds up no other. Each slot has this form, little-endian:
//
//	CRC-32C of the rest, 4 bytes | length of data, 4 | number of the intent, 8 | part, 4 | parts, 4 | data
//
// An intent is open while all its parts are valid. To resolve it, the header of its first part is zeroed.
const (
	slotSize   = 2048
	slotHeader = 24
	slotData   = slotSize - slotHeader
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Intents stores acknowledgements before they are forwarded. It is safe for concurrent use.
//
// A connection may use as many slots as it leaves free for all others. Intents without a known delivery, which a
// client may have invented, get only half of that, and together at most half of the file.
type Intents struct {
	file mappedFile

	mu      sync.Mutex
	limit   int            // slots that may be in use
	size    int            // slots in the file
	free    []int          // unused slots in the file
	used    map[string]int // slots by connection
	claimed int            // slots of intents without a known delivery
	number  uint64         // of the latest intent
}

// Intent is an open intent.
type Intent struct {
	number uint64
	slots  []int
	one    [1]int // memory for slots in the usual case
	conn   string
	seen   bool
}

// Intents opens the file of intents, and returns those that an earlier process has left open, oldest first.
func (d *Dir) Intents(maxBytes int64) (*Intents, []*Intent, error) {
	f, err := openFile(d.Path, "intents")
	if err != nil {
		return nil, nil, err
	}
	s := &Intents{file: mappedFile{File: f}, limit: int(maxBytes / slotSize), used: map[string]int{}}
	open, err := s.load()
	if err == nil && len(open) == 0 {
		s.size, s.free, err = 0, nil, f.Truncate(0)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	s.file.memory = mapShared(f, maxBytes)
	return s, open, nil
}

type slot struct {
	number      uint64
	part, parts uint32
	at          int
}

func parseSlot(b []byte) (s slot, data []byte, ok bool) {
	if len(b) < slotHeader {
		return s, nil, false
	}
	le := binary.LittleEndian
	n := le.Uint32(b[4:])
	if n > uint32(len(b)-slotHeader) || crc32.Checksum(b[4:slotHeader+n], castagnoli) != le.Uint32(b) {
		return s, nil, false
	}
	return slot{number: le.Uint64(b[8:]), part: le.Uint32(b[16:]), parts: le.Uint32(b[20:])}, b[slotHeader : slotHeader+n], true
}

func (s *Intents) load() (open []*Intent, err error) {
	found := map[uint64][]slot{}
	r, b := bufio.NewReaderSize(s.file.File, 64<<10), make([]byte, slotSize)
	for ; ; s.size++ {
		n, err := io.ReadFull(r, b)
		if err == io.EOF {
			break
		} else if err != nil && err != io.ErrUnexpectedEOF {
			return nil, err
		}
		if p, _, ok := parseSlot(b[:n]); ok {
			p.at, s.number = s.size, max(s.number, p.number)
			found[p.number] = append(found[p.number], p)
		} else {
			s.free = append(s.free, s.size)
		}
	}
	for number, parts := range found {
		slices.SortFunc(parts, func(a, b slot) int { return cmp.Compare(a.part, b.part) })
		in := &Intent{number: number, seen: true}
		for _, p := range parts {
			in.slots = append(in.slots, p.at)
		}
		if len(parts) == int(parts[0].parts) {
			open = append(open, in)
		} else { // it is resolved, or its request was never forwarded
			s.free = append(s.free, in.slots...)
		}
	}
	slices.SortFunc(open, func(a, b *Intent) int { return cmp.Compare(a.number, b.number) })
	return open, nil
}

var slotBuffers = sync.Pool{New: func() any { return new([slotSize]byte) }}

// Add stores data, which must not be empty, for a connection. seen says that a delivery is known.
func (s *Intents) Add(data []byte, conn string, seen bool) (*Intent, error) {
	in := &Intent{conn: conn, seen: seen}
	if !s.reserve(in, (len(data)+slotData-1)/slotData) {
		return nil, ErrFull
	}
	b, le := slotBuffers.Get().(*[slotSize]byte), binary.LittleEndian
	defer slotBuffers.Put(b)
	for part, at := range in.slots {
		n := copy(b[slotHeader:], data[part*slotData:])
		le.PutUint32(b[4:], uint32(n))
		le.PutUint64(b[8:], in.number)
		le.PutUint32(b[16:], uint32(part))
		le.PutUint32(b[20:], uint32(len(in.slots)))
		le.PutUint32(b[:], crc32.Checksum(b[4:slotHeader+n], castagnoli))
		if err := s.file.store(b[:slotHeader+n], int64(at)*slotSize); err != nil {
			s.release(in)
			return nil, err
		}
	}
	return in, nil
}

func (s *Intents) reserve(in *Intent, n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := s.limit - (s.size - len(s.free)) - n
	if !in.seen {
		room = min(room/2, s.limit/2-s.claimed)
	}
	if s.used[in.conn]+n > room {
		return false
	}
	s.used[in.conn] += n
	if !in.seen {
		s.claimed += n
	}
	s.number++
	in.number, in.slots = s.number, in.one[:0]
	for range n {
		if last := len(s.free) - 1; last >= 0 {
			in.slots, s.free = append(in.slots, s.free[last]), s.free[:last]
		} else {
			in.slots, s.size = append(in.slots, s.size), s.size+1
		}
	}
	return true
}

func (s *Intents) release(all ...*Intent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range all {
		s.free = append(s.free, in.slots...)
		if !in.seen {
			s.claimed -= len(in.slots)
		}
		if left := s.used[in.conn] - len(in.slots); left > 0 {
			s.used[in.conn] = left
		} else {
			delete(s.used, in.conn)
		}
	}
}

// Read returns the data of an open intent.
func (s *Intents) Read(in *Intent) (all []byte, err error) {
	b := make([]byte, slotSize)
	for _, at := range in.slots {
		n, err := s.file.ReadAt(b, int64(at)*slotSize)
		_, data, ok := parseSlot(b[:n])
		if !ok {
			return nil, cmp.Or(err, errors.New("an intent does not match its checksum"))
		}
		all = append(all, data...)
	}
	return all, nil
}

var zeroHeader [slotHeader]byte

// Resolve removes intents. After an error, the next process may still find some.
func (s *Intents) Resolve(all ...*Intent) (err error) {
	for _, in := range all {
		err = cmp.Or(err, s.file.store(zeroHeader[:], int64(in.slots[0])*slotSize))
	}
	s.release(all...)
	return err
}

// Close closes the file. Open intents stay in it. Without any, it is left empty.
func (s *Intents) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size > 0 && len(s.free) == s.size {
		s.size, s.free, err = 0, nil, s.file.Truncate(0)
	}
	return errors.Join(err, s.file.Close())
}
