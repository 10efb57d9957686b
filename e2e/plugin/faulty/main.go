// Command faulty is a plugin that fails in a chosen way while a file exists.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type faulty struct {
	Failure string // crash, hang, slow, error, delay (a verdict that delays the request), start (it crashes, and cannot start), or load (its start waits)
	Outage  string // the file
}

func main() {
	sdk.Serve(func(config []byte) (policy.Policy, error) {
		var p faulty
		if err := json.Unmarshal(config, &p); err != nil {
			return nil, err
		}
		for p.Failure == "load" && p.down() {
			time.Sleep(50 * time.Millisecond)
		}
		if p.Failure == "start" && p.down() {
			return nil, fmt.Errorf("the database is %w", sdk.ErrUnavailable)
		}
		return p, nil
	})
}

func (p faulty) down() bool {
	_, err := os.Stat(p.Outage)
	return err == nil
}

func (faulty) Name() string { return "faulty" }

func (faulty) Traits() policy.Traits { return policy.Traits{} }

// Decide never fails for a group whose name ends with "healthy".
func (p faulty) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	if !p.down() || strings.HasSuffix(string(r.GroupID), "healthy") {
		return v, nil
	}
	switch p.Failure {
	case "crash", "start":
		os.Exit(1)
	case "hang":
		select {}
	case "slow":
		time.Sleep(3 * time.Second)
	case "delay":
		v.DelayForward = 2 * time.Second
	case "error":
		err = errors.New("the database is down")
	}
	return v, err
}
