package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"time"
)

// Leftovers is the work that the previous process has left in a directory.
type Leftovers struct {
	Stream  string     // id of that process's stream
	Records []Leftover // oldest first
	Unsaved Unsaved
	Intents [][]byte // from a release that kept them as lines, oldest first

	IsFileDamaged bool // any number of records may be gone
	IsFileMissing bool // as before the first start; a process that closes the journal leaves its temporary file
}

// Leftover is a record whose lines were not known to be safe in every sink.
type Leftover struct {
	Record  []byte // nil if it is damaged
	LastSeq uint64 // as in Entry; 0 if it had no lines yet
}

// ReadLeftovers reads what the previous process has left. It changes nothing: New replaces the files.
func (d *Dir) ReadLeftovers() (*Leftovers, error) {
	l := new(Leftovers)
	if !d.IsOpen() {
		return l, nil
	}

	content, err := os.ReadFile(d.Path(recordsName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err == nil {
		if err := d.parseRecordFile(content, l); err != nil {
			return nil, err
		}
	}

	content, err = os.ReadFile(d.Path(legacyName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	l.Intents = parseLegacyIntents(content)
	l.IsFileMissing = !slices.ContainsFunc([]string{recordsName, tmpRecordsName, legacyName}, func(name string) bool {
		_, err := os.Stat(d.Path(name))
		return err == nil
	})
	return l, nil
}

func (d *Dir) parseRecordFile(content []byte, leftovers *Leftovers) error {
	var settled uint64
	switch {
	case len(content) >= headerSize && bytes.HasPrefix(content, []byte(magic)):
		leftovers.IsFileDamaged = uint64(len(content)) < max(growBy, le.Uint64(content[sizeOffset:]))
		settled = le.Uint64(content[settledOffset:])
		leftovers.Unsaved.Events = le.Uint64(content[unsavedOffset:])
		leftovers.Unsaved.From = time.Unix(0, int64(le.Uint64(content[unsavedOffset+8:])))
		leftovers.Unsaved.To = time.Unix(0, int64(le.Uint64(content[unsavedOffset+16:])))
		stream := content[streamOffset+2 : headerSize]
		leftovers.Stream = string(stream[:min(len(stream), int(le.Uint16(content[streamOffset:])))])
	case len(content) >= headerSize && bytes.HasPrefix(content, []byte(magicPrefix)):
		return fmt.Errorf(
			"%s is from a newer release and is left untouched (run that release, or move the directory away)",
			d.Path(recordsName))
	default:
		settled = math.MaxUint64 // most records with a line are long over
		leftovers.Stream = "unknown"
		leftovers.IsFileDamaged = true
	}

	if leftovers.IsFileDamaged {
		d.report(fmt.Errorf("%s is damaged, as after a power cut: the last audit events before it may be lost",
			d.Path(recordsName)))
	}

	type place struct{ number, index uint64 }
	data := make(map[place][]byte)
	lastSeqs := make(map[uint64]uint64) // for the open entries, by entry number
	for at := headerSize; at+blockSize <= len(content); at += blockSize {
		number := le.Uint64(content[at:])
		tag := le.Uint64(content[at+tagOffset:])
		payload := content[at+blockHeader : at+blockSize]
		switch {
		case number == 0:
		case tag&laterBlockFlag != 0:
			data[place{number: number, index: tag &^ laterBlockFlag}] = payload
		case tag == 0 || tag > settled:
			data[place{number: number, index: 0}] = payload
			lastSeqs[number] = tag
		}
	}

	for _, number := range slices.Sorted(maps.Keys(lastSeqs)) {
		var entry []byte
		for i := uint64(0); data[place{number: number, index: i}] != nil; i++ {
			entry = append(entry, data[place{number: number, index: i}]...)
		}
		record := extractCommittedRecord(entry, number)
		leftovers.Records = append(leftovers.Records, Leftover{Record: record, LastSeq: lastSeqs[number]})
	}

	return nil
}

// extractCommittedRecord returns as much of an entry's record as its last valid mark covers, or nil.
func extractCommittedRecord(entry []byte, number uint64) []byte {
	all := entry[marksSize:]
	for _, mark := range [][]byte{entry[markSize:], entry} {
		length := int64(le.Uint32(mark))
		if length > 0 && length <= int64(len(all)) && recordChecksum(all[:length], number) == le.Uint32(mark[4:]) {
			return all[:length]
		}
	}
	return nil
}
