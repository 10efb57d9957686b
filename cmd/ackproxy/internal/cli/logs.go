package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

// DefaultAdmin is the default address of the admin port.
const DefaultAdmin = "127.0.0.1:9464"

func AddAdminFlag(cmd *cobra.Command, admin *string) {
	cmd.Flags().StringVar(admin, "admin", "", "admin `ADDR` of the running proxy (default "+DefaultAdmin+")")
}

// ReadLogs calls read for each log: files, standard input, or the recent events of a running proxy.
func ReadLogs(cmd *cobra.Command, files []string, admin string, read func(io.Reader) error) error {
	switch {
	case admin != "" && len(files) > 0:
		return Misused("--admin and files cannot be used together")
	case len(files) == 0 && (admin != "" || !Piped(cmd.InOrStdin())):
		events, err := RecentEvents(ContextOf(cmd), admin, false)
		if err != nil {
			return Failed(err)
		}
		defer events.Close()
		if err := read(events); err != nil {
			return Failed(fmt.Errorf("the proxy's events: %w", err))
		}
		return nil
	case len(files) == 0:
		files = []string{"-"}
	}
	for _, name := range files {
		if err := readLog(cmd, name, read); err != nil {
			return Failed(err)
		}
	}
	return nil
}

// Piped reports whether standard input is a pipe or a file, and not a terminal or /dev/null.
func Piped(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return true
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice == 0
}

// silence is how long standard input may be silent before a note says that the command waits for it. In a remote shell,
// standard input can be a pipe that nobody writes to.
const silence = 2 * time.Second

// Noticed returns standard input. It prints a note if no input comes before done is called.
func Noticed(cmd *cobra.Command) (in io.Reader, done func()) {
	note := time.AfterFunc(silence, func() {
		cmd.PrintErrln("reading standard input; use --admin " + DefaultAdmin + " to ask the proxy on this machine instead")
	})
	return readerFunc(func(p []byte) (int, error) {
		n, err := cmd.InOrStdin().Read(p)
		note.Stop()
		return n, err
	}), func() { note.Stop() }
}

type readerFunc func(p []byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// ContextOf returns the context of the command, or the background context if there is none.
func ContextOf(cmd *cobra.Command) context.Context {
	if ctx := cmd.Context(); ctx != nil {
		return ctx
	}
	return context.Background()
}

func readLog(cmd *cobra.Command, name string, read func(io.Reader) error) error {
	in, title := io.Reader(nil), "standard input"
	if name == "-" {
		piped, done := Noticed(cmd)
		defer done()
		in = piped
	} else {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		in, title = f, name
	}
	plain, err := unpacked(in)
	if err == nil {
		defer plain.Close()
		err = read(plain)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) { // a file that is still being compressed ends like this
		cmd.PrintErrf("%s is cut off: only the part before the cut is used\n", term.Visible(title))
		return nil
	}
	if err != nil && !strings.Contains(err.Error(), title) {
		err = fmt.Errorf("%s: %w", term.Visible(title), err)
	}
	return err
}

// unpacked decompresses gzip and zstd. It looks at the first bytes, because the names of rotated files differ too much.
func unpacked(in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReader(in)
	start, err := b.Peek(4)
	switch {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.HasPrefix(start, []byte("\x1f\x8b")):
		return gzip.NewReader(b)
	case bytes.Equal(start, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(b)
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	}
	return io.NopCloser(b), nil
}

// RecentEvents asks a running proxy for its recent audit lines. With follow, new lines keep coming. The caller must
// close the result.
func RecentEvents(ctx context.Context, admin string, follow bool) (io.ReadCloser, error) {
	if admin == "" {
		admin = DefaultAdmin
	}
	u := url.URL{Scheme: "http", Host: admin, Path: "/events"}
	if follow {
		u.RawQuery = "follow=1"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	answer, err := (&http.Transport{}).RoundTrip(r) // without a proxy from the environment
	if err != nil {
		return nil, fmt.Errorf("no ackproxy answers at %s: %w (use --admin to set its address, or name its audit files)", term.Visible(admin), err)
	}
	if answer.StatusCode != http.StatusOK {
		said, _ := io.ReadAll(io.LimitReader(answer.Body, 500))
		answer.Body.Close()
		return nil, fmt.Errorf("%s answers %s: %s", term.Visible(admin), answer.Status, term.Visible(strings.TrimSpace(string(said))))
	}
	return answer.Body, nil
}
