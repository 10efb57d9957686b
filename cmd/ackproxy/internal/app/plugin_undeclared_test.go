package app

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// rejectsOffset1 is a rule that comes after the plugin in the configuration.
type rejectsOffset1 struct{}

func (rejectsOffset1) Name() string          { return "rule" }
func (rejectsOffset1) Traits() policy.Traits { return policy.Traits{} }

func (rejectsOffset1) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{Edits: []policy.Edit{{First: 1, Last: 1, Type: policy.Reject}}}, nil
}

func TestRejectsBeforeAPluginHasEverRun(t *testing.T) {
	t.Parallel()
	const (
		accept, release, reject, renew = byte(policy.Accept), byte(policy.Release), byte(policy.Reject), byte(policy.Renew)

		passed, released, withheld = "[1 3 3]", "[1 2 2]", "[withheld withheld withheld]"
	)
	dir, script := t.TempDir(), []byte("#!/bin/sh\nexit 1\n")
	os.Chmod(dir, 0o700)
	testkit.WriteProgram(t, dir+"/p", script)

	for name, c := range map[string]struct {
		change        func(*App, *config.Policy)
		types         []byte // default: an Accept, a Release and a Reject
		deliveryCount int16
		want          string
		wantsHold     bool
	}{
		"a first attempt":   {deliveryCount: 1, want: released, wantsHold: true},
		"the last attempt":  {deliveryCount: 5, want: withheld, wantsHold: true},
		"only a claim":      {want: released},
		"a rejected Renew":  {types: []byte{accept, renew, accept}, deliveryCount: 5, want: "[1 4 1]"},
		"beside the client": {types: []byte{reject, renew, reject}, deliveryCount: 1, want: "[2 4 2]", wantsHold: true},

		"on_failure": {deliveryCount: 1, want: passed, change: func(_ *App, p *config.Policy) {
			p.OnFailure = config.OnFailureForward
		}},
		"dry_run": {deliveryCount: 1, want: passed, change: func(_ *App, p *config.Policy) { p.DryRun = true }},
		"beside dlq": {deliveryCount: 1, want: passed, change: func(a *App, _ *config.Policy) {
			a.config.Policies = []config.Policy{{Name: "dlq", Builtin: "dlq"}}
		}},
		"a declaration": {deliveryCount: 1, want: passed, change: func(a *App, p *config.Policy) {
			if err := readSavedPluginRoles(a.config.State.Dir, *p).save(); err != nil {
				t.Error(err)
			}
			p.Config = []byte(`{"upgraded": true}`)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a := &App{log: zerolog.Nop(), limits: new(policy.DeliveryLimits)}
			a.config.State.Dir = t.TempDir()
			defer a.closePolicies()
			p := config.Policy{
				Name:   "p",
				Plugin: config.Plugin{Path: dir + "/p", SHA256: fmt.Sprintf("%x", sha256.Sum256(script))},
			}
			if c.change != nil {
				c.change(a, &p)
			}

			plugin, err := a.launchPlugin(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			chain, err := policy.NewChain(policy.Member{Policy: plugin, Filter: plugin, DryRun: p.DryRun},
				policy.Member{Policy: rejectsOffset1{}})
			if err != nil {
				t.Fatal(err)
			}

			if c.types == nil {
				c.types = []byte{accept, release, reject}
			}
			decision := chain.Decide(t.Context(), requestOfBilling(c.types, c.deliveryCount), nil)
			if got := describeForwardedTypes(decision); got != c.want {
				t.Errorf("the broker gets the types %s, want %s", got, c.want)
			}

			held := slices.Collect(maps.Keys(plugin.HeldGroups()))
			if isHeld := slices.Equal(held, []string{"billing"}); isHeld != c.wantsHold {
				t.Errorf("got the held groups %v, want billing: %v", held, c.wantsHold)
			}
			if err := a.pluginsReady(); err != nil || (!p.DryRun && plugin.shouldPauseDeliveries()) {
				t.Errorf("got the error %v, or a pause of all groups; want the proxy ready for other groups", err)
			}
		})
	}
}

// requestOfBilling acknowledges offsets from 0. With a delivery count of 0, no broker has delivered them.
func requestOfBilling(types []byte, deliveryCount int16) *policy.Request {
	last := int64(len(types) - 1)
	var partition codec.AckPartition
	partition.Batches.Append(codec.AckBatch{LastOffset: last, Types: types})
	var topic codec.AckTopic
	topic.Partitions.Append(partition)

	r := &policy.Request{GroupID: []byte("billing"), APIVersion: 2, RenewAck: slices.Contains(types, byte(policy.Renew))}
	r.Topics.Append(topic)
	if deliveryCount > 0 {
		r.Held = []policy.Held{{Acquired: []policy.Acquisition{{Last: last, DeliveryCount: deliveryCount}}}}
	}
	return r
}

func describeForwardedTypes(decision *policy.Decision) string {
	var types []any
	for _, piece := range decision.Partitions[0].Pieces {
		for range piece.Last - piece.First + 1 {
			if piece.Withheld {
				types = append(types, "withheld")
			} else {
				types = append(types, piece.Forwarded)
			}
		}
	}
	return fmt.Sprint(types)
}
