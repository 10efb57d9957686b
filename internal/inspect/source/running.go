package source

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// Sinks is the response to GET /sinks: where a proxy writes its log.
type Sinks struct {
	Files  []string `json:"files,omitempty"`  // absolute paths
	Topics []string `json:"topics,omitempty"` // values for --from

	DeadLetters bool `json:"dead_letters,omitempty"` // it has a dlq policy
}

// RunningProxy is what can be read of the log of a running proxy.
type RunningProxy struct {
	Sinks         Sinks // empty if the proxy does not report them
	OnThisMachine bool

	Recent      []byte    // the lines in its memory
	First, Last time.Time // the period that Recent covers
	FromStart   bool      // Recent begins with the start of the process

	Files    []string // one of Sinks.Files, then its rotated files, oldest first; nil if none can be read
	FilesErr error    // why Files is nil
}

// QueryRunningProxy queries the admin port that has this base URL, and looks for the proxy's files.
func QueryRunningProxy(ctx context.Context, baseURL string, warn Warn) (*RunningProxy, error) {
	r := &RunningProxy{OnThisMachine: IsOnThisMachine(baseURL)}
	recent := Backlog(Admin(ctx, baseURL, warn))
	defer recent.Close()

	err := Each(recent, func(b Batch) error {
		r.Recent = append(r.Recent, b.Lines...)
		return nil
	})
	if err != nil {
		return nil, err
	}

	var stream []byte
	for text := range bytes.Lines(r.Recent) {
		line := auditline.Scan(text)
		at, ok := line.Time()
		if !ok {
			continue
		}
		if stream == nil {
			stream = line.Stream
			r.First = at
			r.FromStart = line.Seq == 1
		}

		if at.After(r.Last) {
			r.Last = at
		}
	}

	r.Sinks = querySinks(ctx, baseURL)
	for _, path := range r.Sinks.Files {
		r.Files, r.FilesErr = findLogFilesWithStream(path, stream)
		if r.FilesErr == nil {
			break
		}
	}
	return r, nil
}

// IsOnThisMachine reports whether the base URL of an admin port has a loopback address.
func IsOnThisMachine(baseURL string) bool {
	parsed, err := url.Parse(baseURL)
	if err != nil {
		return false
	}
	address, _ := netip.ParseAddr(parsed.Hostname()) // a name gives an address that is no loopback
	return parsed.Hostname() == "localhost" || address.IsLoopback()
}

// querySinks returns nothing for ackproxy live, and for another machine, which must not choose files on this one.
func querySinks(ctx context.Context, baseURL string) (sinks Sinks) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL+"/sinks", nil)
	if err != nil || !IsOnThisMachine(baseURL) {
		return Sinks{}
	}

	resp, err := adminTransport.RoundTrip(request)
	if err != nil {
		return Sinks{}
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&sinks) != nil {
		return Sinks{}
	}
	return sinks
}

// findLogFilesWithStream returns the files of a log, if they can be read and have lines of a stream. Behind a forwarded
// port or in a container, the same path may belong to another proxy.
func findLogFilesWithStream(log string, stream []byte) ([]string, error) {
	if err := checkReadable(log); err != nil {
		return nil, err
	}

	rotated := listRotatedInSameDirs([]string{log})[log]
	slices.SortFunc(rotated, compareNewestFirst)
	names := []string{log}
	for _, n := range rotated {
		// a snapshot finds the compressed form
		if err := checkReadable(n.path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		names = append(names, n.path)
	}

	if len(stream) == 0 { // the proxy has no main log, so the file is a policy's
		return nil, fmt.Errorf("it writes to %s: add that file to the command", log)
	}
	if !filesContainStream(names, stream) {
		return nil, fmt.Errorf("%s on this machine has no audit event of that process", log)
	}

	slices.Reverse(names[1:])
	return names, nil
}

func checkReadable(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() { // opening a pipe would wait
		return fmt.Errorf("%s is not a regular file", path)
	}

	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

// filesContainStream looks at the ends of the files first, where a running proxy usually has its lines.
func filesContainStream(names []string, stream []byte) bool {
	errFound := errors.New("found")
	for _, since := range []time.Time{EndOfLog, {}} {
		files := FilesSince(names, nil, since, func(string) {})
		err := Each(files, func(b Batch) error {
			if bytes.Contains(b.Lines, stream) {
				return errFound
			}
			return nil
		})
		files.Close()
		if err == errFound {
			return true
		}
	}

	return false
}

// Open returns the lines of the files as FilesSince does, and then the recent ones. Most of those are repeats, but a
// file that is behind must not pass for the whole log.
func (r *RunningProxy) Open(since time.Time, warn Warn) Source {
	files := &fileList{names: r.Files, since: since, oldestFirst: true, warn: warn}
	return &filesThenRecent{fileList: files, recent: r.Recent}
}

type filesThenRecent struct {
	*fileList
	recent []byte
}

// Next implements Source.
func (r *filesThenRecent) Next() (Batch, error) {
	b, err := r.fileList.Next()
	if err != io.EOF || r.recent == nil {
		return b, err
	}
	b = Batch{Lines: r.recent}
	r.recent = nil
	return b, nil
}
