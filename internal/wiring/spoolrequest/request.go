// Package spoolrequest passes a request from a command to the proxy that has a spool open. A request is an empty file
// in the spool, so only those who may change the spool can make one. Whoever removes the file first decides whether it
// counts.
package spoolrequest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Request is the name of a request's file.
type Request string

// The requests. They concern the dead letters that their topic has refused.
const (
	Retry  Request = "retry-refused"
	Delete Request = "delete-refused"
	// DeleteSpares is for the payloads of dead letters that their topic has taken without them.
	DeleteSpares Request = "delete-spares"
)

// lifetime keeps the file of a killed command from acting at a later start of the proxy.
const lifetime = 15 * time.Second

// Send returns nil once the proxy has taken the request. Otherwise it withdraws the request.
func (r Request) Send(ctx context.Context, dir string) error {
	path := filepath.Join(dir, string(r))
	_ = os.Remove(path) // a killed command may have left it
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w (run the command as the user of the proxy)", err)
	}

	err = f.Close()
	ctx, cancel := context.WithTimeout(ctx, lifetime)
	defer cancel()

	for err == nil && ctx.Err() == nil {
		time.Sleep(50 * time.Millisecond)
		_, err = os.Lstat(path)
	}

	if errors.Is(os.Remove(path), fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("no proxy has taken the request, so nothing has changed (a proxy of this version must be running with the spool %s)", dir)
}

// Take reports whether the request was made, once for each Send.
func (r Request) Take(dir string) bool {
	path := filepath.Join(dir, string(r))
	info, err := os.Lstat(path)
	return err == nil && time.Since(info.ModTime()) < lifetime && os.Remove(path) == nil
}
