package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"os/exec"
	"time"
)

// stderrWaitDelay is how long standard error may stay open after a subprocess has exited. A process that it has started
// can keep that pipe for hours, as the browser of kubectl's login helper does.
const stderrWaitDelay = time.Second

// RunSubprocess is like cmd.Run, but does not wait for the processes that the subprocess leaves running. cmd.Stdout
// must be an *os.File or nil.
func RunSubprocess(cmd *exec.Cmd) error {
	cmd.WaitDelay = stderrWaitDelay
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) { // only a subprocess that has succeeded returns this error
		return nil
	}
	return err
}

// SubprocessOutput is like RunSubprocess, and returns all that the subprocess has written to standard output.
//
// A pipe that another process has inherited shows no end, so a random marker follows the output. A temporary file would
// be simpler, but AppArmor can deny an inherited file to a kubectl that is installed as a snap.
func SubprocessOutput(cmd *exec.Cmd) ([]byte, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	cmd.Stdout = writer
	endMarker := []byte(rand.Text() + "\n")
	result := make(chan error, 1)
	go func() {
		defer writer.Close()
		runErr := RunSubprocess(cmd)
		_, markerErr := writer.Write(endMarker)
		result <- cmp.Or(runErr, markerErr)
	}()

	output, readErr := readUntilMarker(reader, endMarker)
	return output, cmp.Or(<-result, readErr)
}

// readUntilMarker returns what comes before the marker, which must end with a newline.
func readUntilMarker(reader io.Reader, marker []byte) ([]byte, error) {
	lines := bufio.NewReader(reader)
	var text []byte
	for !bytes.HasSuffix(text, marker) {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return nil, err
		}
		text = append(text, line...)
	}
	return bytes.TrimSuffix(text, marker), nil
}
