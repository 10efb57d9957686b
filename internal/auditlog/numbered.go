package auditlog

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
)

// EachNumbered calls visit for every line of a file, with its number and without its line end. The name - stands for
// stdin. Unlike a Source it skips nothing, and a compressed file that is cut off is an error: it is for verification.
func EachNumbered(name string, stdin io.Reader, visit func(line []byte, number int64)) error {
	in := stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	plain, err := unpacked(in)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer plain.Close()
	if number, err := eachNumbered(plain, visit); err != nil {
		return fmt.Errorf("%s:%d: %w", name, number, err)
	}
	return nil
}

// eachNumbered visits an event that spans lines once, with the number of its last line.
func eachNumbered(plain io.Reader, visit func(line []byte, number int64)) (int64, error) {
	u, r := unwrapper{exact: true}, bufio.NewReaderSize(plain, blockSize)
	var found, opening []byte // opening is the first line of an object that has not ended
	for number := int64(1); ; {
		line, err := r.ReadSlice('\n')
		first, abandoned := u.first, u.abandoned
		if err == bufio.ErrBufferFull {
			found = u.appendPart(found[:0], line)
		} else {
			line = bytes.TrimRight(line, "\r\n")
			found = u.append(found[:0], line)
		}
		if opening != nil && (u.abandoned > abandoned || err == io.EOF && u.depth > 0) {
			visit(opening, int64(first))
		}
		for one := range bytes.Lines(found) {
			visit(one[:len(one)-1], number)
		}
		switch begins := u.first == int(number); {
		case u.depth > 0 && begins && err == nil:
			opening = bytes.Clone(line)
		case u.depth > 0 && !begins:
		default:
			if opening = nil; len(found) == 0 && len(bytes.Trim(line, "[] ")) > 0 {
				visit(line, number)
			}
		}
		if err == bufio.ErrBufferFull {
			continue
		}
		if err == io.EOF {
			return number, nil
		} else if err != nil {
			return number, err
		}
		number++
	}
}
