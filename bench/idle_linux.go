package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// spare is how many descriptors a proxy needs in addition to those of its connections.
const spare = 200

// settle is how long to wait for the memory of a process to settle.
const settle = 5 * time.Second

// idle measures memory and descriptors with connections that are idle after one answer. It starts each contender anew.
// Otherwise memory from an earlier load would be reused and not be counted.
func (b *bench) idle(ctx context.Context) {
	b.report.Workloads = append(b.report.Workloads, report.Workload{Name: idleName, Title: "Idle connections, each after one request",
		Connections: b.conns, Show: []report.Metric{report.Idle, report.PerConn}})
	rounds := min(b.rounds, 3)
	for round := range rounds {
		for i, p := range b.peers {
			if p.Setup == peer.DLQ || p.Name == peer.DirectName {
				continue
			}
			cell := b.report.Cell(p.Name, idleName)
			if len(cell.Errors) > 0 || ctx.Err() != nil {
				continue
			}
			b.say.now("round %d of %d, idle connections: %s", round+1, rounds, p.Name)
			figures, err := b.idleOne(ctx, p, b.ports[i])
			if err != nil && ctx.Err() == nil {
				cell.Errors = append(cell.Errors, err.Error())
				b.say.loud("FAILED: %s with idle connections: %v", p.Name, err)
				continue
			}
			cell.Add(round, figures)
		}
	}
}

func (b *bench) idleOne(ctx context.Context, p *peer.Peer, port int) (figures map[report.Metric]float64, err error) {
	r, err := p.Start(ctx, b.dir, port)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Stop()) }()
	start, err := proc.Settle(r.PID, settle)
	if err != nil {
		return nil, err
	}
	conns := min(b.conns, affordable())
	figures = map[report.Metric]float64{report.Idle: float64(conns)}
	spec := load.Spec{Addr: r.Addr, TLS: r.TLS, Kind: frames.Ack, ShareVersion: p.ShareVersion, Hold: []int{conns}}
	_, err = generate(ctx, spec, func(string) error {
		kib, err := proc.Settle(r.PID, settle)
		figures[report.PerConn] = (kib - start) / float64(conns)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, r.Logs())
	}
	return figures, nil
}

// affordable returns how many connections a proxy can hold. Each one needs two descriptors.
func affordable() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return 400
	}
	return (int(min(l.Cur, 1<<20)) - spare) / 2
}
