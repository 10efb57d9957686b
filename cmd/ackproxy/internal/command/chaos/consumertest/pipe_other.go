//go:build !unix

package consumertest

import "time"

// Read implements io.Reader. These pipes have no deadlines, so a line counts as printed when it is read.
func (p *watchedPipe) Read(into []byte) (int, error) {
	n, err := p.file.Read(into)
	p.emptyAt = time.Now()
	return n, err
}
