package source

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// adminTransport uses no proxy from the environment. The kernel still accepts the connections of a frozen process, so
// only the time-out notices one.
var adminTransport = &http.Transport{DisableKeepAlives: true, ResponseHeaderTimeout: 15 * time.Second}

// adminSource is the Source for the admin port of a running proxy. The port does not mark the end of its backlog. So
// the source requests the backlog alone, and then a stream that begins with the same lines.
type adminSource struct {
	ctx            context.Context
	baseURL        string
	warn           Warn
	lines          Source // nil before each request
	following      bool
	lastBacklogSeq map[string]uint64 // number of the last line of the backlog, by stream
}

// Admin returns a Source for the recent and all later lines of the proxy whose admin port has this base URL.
func Admin(ctx context.Context, baseURL string, warn Warn) Source {
	return &adminSource{ctx: ctx, baseURL: baseURL, warn: warn, lastBacklogSeq: map[string]uint64{}}
}

// Next implements Source.
func (a *adminSource) Next() (Batch, error) {
	if a.lines == nil {
		if err := a.openEventStream(); err != nil {
			return Batch{}, err
		}
	}

	b, err := a.lines.Next()
	switch {
	case err == nil:
		return Batch{Lines: a.dropBacklogDuplicates(b.Lines), CaughtUp: a.following}, nil
	case err != io.EOF:
		return b, fmt.Errorf("the proxy's events: %w", err)
	case a.following:
		return b, io.EOF
	}

	a.following = true
	return Batch{CaughtUp: true}, a.Close()
}

// dropBacklogDuplicates removes the lines that the backlog already had.
func (a *adminSource) dropBacklogDuplicates(lines []byte) []byte {
	kept := lines[:0]
	for line := range bytes.Lines(lines) {
		switch l := auditline.Scan(line); {
		case !l.Numbered:
		case !a.following:
			a.lastBacklogSeq[string(l.Stream)] = l.Seq
		case l.Seq <= a.lastBacklogSeq[string(l.Stream)]:
			continue
		}
		kept = append(kept, line...)
	}

	return kept
}

func (a *adminSource) openEventStream() error {
	url := a.baseURL + "/events"
	if a.following {
		url += "?follow=1"
	}

	r, err := http.NewRequestWithContext(a.ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	resp, err := adminTransport.RoundTrip(r)
	if err != nil {
		return fmt.Errorf("no ackproxy responds at %s: %w (use --admin to set its address, or name its audit files)",
			r.Host, err)
	}
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, 500))
		resp.Body.Close()
		return fmt.Errorf("%s responds with %s: %s", r.Host, resp.Status, bytes.TrimSpace(body))
	}

	a.lines = newReader(resp.Body, a.warn)
	return nil
}

// Close implements Source.
func (a *adminSource) Close() (err error) {
	if a.lines != nil {
		err = a.lines.Close()
	}
	a.lines = nil
	return err
}
