package consumertest

import (
	"bufio"
	"errors"
	"os"
	"time"
)

const maxLine = 64 << 10

// outputLine is a line that a process has printed.
type outputLine struct {
	text []byte
	// notBefore is when its pipe was last seen empty. On a busy machine, the line may be read much later than it was
	// printed.
	notBefore time.Time
}

// readLines reads and closes a pipe. A very long line arrives in parts.
func readLines(file *os.File, each func(outputLine)) {
	defer file.Close()
	pipe := &watchedPipe{file: file}
	for lines := bufio.NewReaderSize(pipe, maxLine); ; {
		text, err := lines.ReadSlice('\n')
		if len(text) > 0 {
			each(outputLine{text: text, notBefore: pipe.emptyAt})
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

// watchedPipe knows when it was last empty.
type watchedPipe struct {
	file    *os.File
	emptyAt time.Time
}
