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
	var u unwrapper
	var found []byte
	r := bufio.NewReaderSize(plain, blockSize)
	for number := int64(1); ; number++ {
		line, err := r.ReadSlice('\n')
		line = bytes.TrimRight(line, "\r\n")
		if found = u.append(found[:0], line); len(found) > 0 {
			line = found[:len(found)-1]
		}
		for visit(line, number); err == bufio.ErrBufferFull; {
			_, err = r.ReadSlice('\n')
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("%s:%d: %w", name, number, err)
		}
	}
}
