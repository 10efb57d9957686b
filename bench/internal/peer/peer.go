//go:build linux

// Package peer starts the contenders of the benchmark. Each is its own process, in front of the same
// broker stand-in.
package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Peer is one contender.
type Peer struct {
	Name    string // as in -peers, such as "haproxy"
	Title   string // for people, such as "HAProxy, TCP mode"
	Version string
	Note    string // what a reader must know about the measurement

	Build string // for ackproxy: "ackproxy", or the name of a variant
	Setup Setup  // for ackproxy

	ShareVersion int16         // the version of the share APIs that it supports
	Warm         time.Duration // load before the measurement, because a virtual machine compiles code that runs often
	Audited      bool          // it writes an audit log; see Running.Audit
	TLS          bool          // clients use TLS

	command func(at Place) (Command, error) // nil: there is no process
}

// DirectName is the name of the contender that Direct returns.
const DirectName = "direct"

// Direct returns no proxy at all: clients connect to the broker.
func Direct() *Peer {
	return &Peer{Name: DirectName, Title: "no proxy", ShareVersion: frames.ShareVersion}
}

// Place says where a contender runs.
type Place struct {
	Listen, Upstream int    // ports on 127.0.0.1
	Dir              string // its own directory for files
	TLS              bool   // tls.crt and tls.key exist in Dir, and must be used with clients
}

// Command says how to start a contender.
type Command struct {
	Args []string // the program comes first
	Env  []string // in addition to our own environment
}

// Running is a contender that was started. The caller must call Stop.
type Running struct {
	*Peer
	Addr  string // address for clients
	PID   int
	Audit string // path of its audit log; empty: none
	Admin string // address of its metrics; empty: none

	Upstream    int   // port of its broker
	NextRequest int32 // for the next load, so that the contender sees no offset twice

	process *kafka.Process
	log     *os.File
	place   Place
}

// Secured changes a contender to use TLS with clients.
func Secured(p *Peer, err error) (*Peer, error) {
	if err == nil {
		p.Name, p.Title, p.TLS = p.Name+"-tls", p.Title+", TLS with clients", true
	}
	return p, err
}

// Start starts a contender, and returns when it accepts connections. Its files are below dir.
func (p *Peer) Start(ctx context.Context, dir string, upstream int) (*Running, error) {
	if p.command == nil {
		return &Running{Peer: p, Upstream: upstream, Addr: fmt.Sprintf("127.0.0.1:%d", upstream), PID: os.Getpid()}, nil
	}
	dir, err := os.MkdirTemp(dir, p.Name+"-")
	if err != nil {
		return nil, err
	}
	port, err := testkit.ReservePorts(ports)
	if err != nil {
		return nil, err
	}
	at := Place{Listen: port, Upstream: upstream, Dir: dir, TLS: p.TLS}
	if p.TLS {
		if err := certgen.NewCA("bench").Server([]string{"127.0.0.1"}).Write(dir); err != nil {
			return nil, err
		}
	}
	return p.startAt(ctx, at)
}

// Restart starts a contender that was stopped, with the same ports and files.
func (r *Running) Restart(ctx context.Context) (*Running, error) { return r.startAt(ctx, r.place) }

func (p *Peer) startAt(ctx context.Context, at Place) (*Running, error) {
	c, err := p.command(at)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Name, err)
	}
	r := &Running{Peer: p, Upstream: at.Upstream, Addr: fmt.Sprintf("127.0.0.1:%d", at.Listen), place: at}
	if p.Audited {
		r.Audit, r.Admin = at.audit(), at.admin()
	}
	if r.log, err = os.Create(filepath.Join(at.Dir, "out")); err != nil {
		return nil, err
	}
	if r.process, err = kafka.Start(c.Args[0], c.Args[1:], kafka.ProcessOptions{Output: r.log, Env: c.Env, Dir: at.Dir}); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", p.Name, err), r.log.Close())
	}
	r.PID = r.process.PID()
	if err := Listening(ctx, r.process, r.Addr); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w\n%s", p.Name, err, r.Logs()), r.Stop())
	}
	return r, nil
}

// ports is how many consecutive ports a contender may use, beginning with Place.Listen.
const ports = 4

func (at Place) audit() string { return filepath.Join(at.Dir, "audit.jsonl") }
func (at Place) admin() string { return fmt.Sprintf("127.0.0.1:%d", at.Listen+1) }
func (at Place) brokers() int  { return at.Listen + 2 } // port of node 0

// write creates a file in the contender's directory.
func (at Place) write(name, content string) (string, error) {
	path := filepath.Join(at.Dir, name)
	return path, os.WriteFile(path, []byte(content), 0o644)
}

// Listening waits until a process listens on an address.
func Listening(ctx context.Context, p *kafka.Process, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return p.Until(ctx, "a listener on "+addr, func(context.Context) bool {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// Logs returns the last lines that the contender has printed.
func (r *Running) Logs() string {
	if r.log == nil {
		return ""
	}
	return kafka.Tail(r.log.Name(), 15)
}

// Stop ends the contender.
func (r *Running) Stop() error {
	if r.process == nil {
		return nil
	}
	return errors.Join(r.process.Kill(), r.log.Close())
}
