package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/stats"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const sniUsage = `Compare the mode sni, with all connection limits on, with TLS in the mode ports. Both modes hold idle
connections, and take turns to serve 16 busy ones. It takes about 90 seconds.

  go run ./bench sni
  go run ./bench sni -conns 1000 -rounds 10 -o json`

// modeSettings has the configuration of each mode. The argument is the port of the broker.
var modeSettings = map[string]string{
	"ports": "upstream: {nodes: {1: '127.0.0.1:%d'}}",
	"sni": `upstream: {nodes: {1: '127.0.0.1:%d'}}
listen:
  mode: sni
  sni: {domain: kafka.test}
  limits: {max_connections: 1000000, max_connections_per_address: 1000000, max_connections_per_principal: 1000000, new_connections_per_second: 1000000}`,
}

// modeResult has the figures of one mode.
type modeResult struct {
	Idle      int       `json:"idle_connections"`
	Replicas  int       `json:"replicas"`
	KiB       float64   `json:"kib_per_connection"`
	Rates     []float64 `json:"requests_per_second"` // for each round
	CPUMicros []float64 `json:"cpu_us_per_request"`

	specs []load.Spec // for each replica
}

func sniCommand(ctx context.Context, args []string) error {
	f := newFlags(sniUsage)
	conns := f.Int("conns", 10000, "idle connections of each mode; replicas share them if ulimit -n is too low for one proxy")
	rounds := f.Int("rounds", 60, "turns of each proxy, 1 to 120")
	program := f.String("ackproxy", "", "the program; the default is built from the checkout")
	format := f.String("o", "text", "text or json")
	if err := parse(f, args, 0); err != nil {
		return err
	}
	if *conns < 1 || *rounds < 1 || *rounds > 120 {
		return misuse{errors.New("-conns or -rounds is out of range: see -h")}
	}
	dir, err := os.MkdirTemp("", "ackproxy-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if *program == "" {
		if *program, err = peer.BuildAckproxy(ctx, dir); err != nil {
			return err
		}
	}
	replicas := (*conns-1)/affordable() + 1
	idle := *conns / replicas * replicas
	ports, sni := &modeResult{Idle: idle, Replicas: replicas}, &modeResult{Idle: idle, Replicas: replicas}
	if err := ports.whileIdle(ctx, "ports", *program, dir, func() error {
		return sni.whileIdle(ctx, "sni", *program, dir, func() error { return takeTurns(ctx, *rounds, ports, sni) })
	}); err != nil {
		return err
	}
	if *format == "json" {
		return json.NewEncoder(os.Stdout).Encode(map[string]*modeResult{"ports": ports, "sni": sni})
	}
	printModes(ports, sni)
	return nil
}

// whileIdle starts each replica with its own broker, measures the idle connections, and calls then while they are open.
func (m *modeResult) whileIdle(ctx context.Context, mode, program, dir string, then func() error) error {
	if len(m.specs) == m.Replicas {
		return then()
	}
	name := fmt.Sprint(mode, "-", len(m.specs))
	port, err := testkit.ReservePorts(1)
	file := filepath.Join(dir, name+".yaml")
	p, wrong := peer.Secured(peer.Ackproxy(name, program, peer.Nothing, "-c", file))
	if err := errors.Join(err, wrong, os.WriteFile(file, fmt.Appendf(nil, modeSettings[mode], port), 0o600)); err != nil {
		return err
	}
	broker, err := startBroker(ctx, dir, []int{port})
	if err != nil {
		return err
	}
	defer broker.Kill()
	r, err := p.Start(ctx, dir, port)
	if err != nil {
		return err
	}
	defer r.Stop()
	before, err := proc.Settle(r.PID, 2*time.Second)
	if err != nil {
		return err
	}
	hold := load.Spec{Addr: r.Addr, TLS: true, ServerName: "broker-1.kafka.test", Kind: frames.Ack, ShareVersion: p.ShareVersion,
		Conns: 16, Depth: 1, Warm: 50 * time.Millisecond, Run: 300 * time.Millisecond, AtLeast: 100, Watch: map[string]int{"proxy": r.PID}}
	m.specs = append(m.specs, hold)
	hold.Hold, hold.Run = []int{m.Idle / m.Replicas}, 8*time.Minute // with Hold, Run only extends the time limit
	_, err = generate(ctx, hold, func(string) error {
		after, err := proc.Settle(r.PID, 5*time.Second)
		if err != nil {
			return err
		}
		m.KiB += (after - before) / float64(m.Idle)
		return m.whileIdle(ctx, mode, program, dir, then)
	})
	return err
}

// takeTurns uses short turns in changing order, so that other work on the machine hits both modes alike.
func takeTurns(ctx context.Context, rounds int, a, b *modeResult) error {
	for round := range rounds {
		for _, m := range []*modeResult{a, b} {
			r, err := generate(ctx, m.specs[round/2%m.Replicas], nil)
			if err != nil {
				return err
			}
			m.Rates = append(m.Rates, float64(r.Requests)/r.Seconds)
			m.CPUMicros = append(m.CPUMicros, r.CPU["proxy"]*1e6/float64(r.Requests))
		}
		a, b = b, a
	}
	return nil
}

func printModes(ports, sni *modeResult) {
	fmt.Printf("%d idle connections each, replicas: %d; medians of %d rounds\n%-28s %10s %10s %10s\n", sni.Idle, sni.Replicas, len(sni.Rates), "", "ports", "sni", "sni/ports")
	row := func(title string, a, b []float64) {
		fmt.Printf("%-28s %10.1f %10.1f %10.3f\n", title, stats.Median(a), stats.Median(b), stats.Median(stats.Ratios(b, a)))
	}
	row("KiB for an idle connection", []float64{ports.KiB}, []float64{sni.KiB})
	row("requests/s, 16 connections", ports.Rates, sni.Rates)
	row("µs of CPU for a request", ports.CPUMicros, sni.CPUMicros)
}
