package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/ackproxy/ackproxy/e2e/prometheus"
)

const byHandHelp = `The rig is up for %v, or until Ctrl-C. Enter it:
  nsenter --target %d --net --mount env -C %s bash
There:
  curl -X POST localhost:9400/start/silent:2   # begins a fault; several add up
  curl -X POST localhost:9400/heal             # ends all, waits for the recovery, and prints the pauses
The brokers are %s. The program is %s.
With members, the directory has the configurations, logs and ledgers, the page is at %s, and Prometheus at %s.

%s`

// serveByHand takes faults over HTTP. Only the rig's own namespace reaches the port.
func (r *rig) serveByHand(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.stay)
	defer cancel()
	var (
		mu      sync.Mutex // guards the rig and the variables below
		present outage
		begun   []string
	)
	routes := http.NewServeMux()
	handle := func(route string, do func(http.ResponseWriter, *http.Request) error) {
		routes.HandleFunc(route, func(w http.ResponseWriter, q *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if err := do(w, q); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			}
		})
	}
	handle("POST /start/{fault}", func(_ http.ResponseWriter, q *http.Request) error {
		f, err := parseInjection(q.PathValue("fault"))
		if err != nil {
			return err
		}
		if slices.Contains(begun, f.label) {
			return errors.New("this fault has begun already")
		}
		begun = append(begun, f.label)
		return r.inject(ctx, &present, f)
	})
	handle("POST /heal", func(w http.ResponseWriter, _ *http.Request) error {
		if begun == nil {
			return errors.New("no fault has begun")
		}
		err := r.heal(ctx, &present)
		if err == nil && r.members > 0 {
			r.printTable(w, present.periods, nil)
		}
		present = outage{}
		begun = nil
		return err
	})

	server := &http.Server{Addr: "127.0.0.1:9400", Handler: routes}
	context.AfterFunc(ctx, func() { server.Close() })
	fmt.Printf(byHandHelp, r.stay, os.Getpid(), r.dir, strings.Join(allBrokers(), ","), r.program, pageAddress, prometheus.Address, faultHelp())
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
