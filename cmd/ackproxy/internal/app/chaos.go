//go:build !nochaos

package app

import (
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// KillFile is the name of the file in the state directory that stops fault injection, and prevents it while the file
// exists.
const KillFile = "chaos.off"

// chaosSwitch controls fault injection in the proxy.
type chaosSwitch = *chaos.Switch

// allowChaos creates the switch for fault injection if --allow-chaos is set.
func (a *App) allowChaos(all *policySet) (err error) {
	if !a.config.Chaos.Allowed {
		return nil
	}
	if all.chain == nil {
		if all.chain, err = policy.NewChain(); err != nil {
			return err
		}
	}

	protect, err := chaos.ParseProtect(a.config.Chaos.Protect)
	if err != nil {
		return err
	}

	a.chaos = &chaos.Switch{
		Chain:     all.chain,
		Protect:   protect,
		Changed:   a.auditChaosChange,
		TopicName: func(id codec.UUID) (string, bool) { return a.server.TopicName(id) },
	}

	if !a.options.ForTests {
		a.chaos.Kill = filepath.Join(a.config.State.Dir, KillFile)
	}

	a.log.Warn().Strs("protected", a.config.Chaos.Protect).Str("off", a.chaos.Kill).
		Msg("users of this machine can inject faults (--allow-chaos)")
	return a.chaos.Register(a.Metrics)
}

// auditChaosChange logs and audits that a scenario was armed or has ended.
func (a *App) auditChaosChange(s chaos.Status) {
	kind := "chaos_off"
	left := s.Left.Round(time.Second)
	if s.Armed {
		kind = "chaos_armed"
	}

	a.log.Warn().Str("scenario", s.Name).Str("for", left.String()).Bool("dry_run", s.DryRun).
		Str("ended", s.Ended).Msg(kind)
	fields := []audit.Field{
		{Name: "scenario", Value: s.Name},
		{Name: "dry_run", Value: s.DryRun},
		{Name: "rules", Value: s.Rules},
	}
	if s.Armed {
		fields = append(fields, audit.Field{Name: "for_ms", Value: s.LeftMs})
	} else {
		fields = append(fields, audit.Field{Name: "ended", Value: s.Ended})
	}

	for _, l := range a.allLogs {
		l.Control(kind, fields...)
	}
}

// ChaosOff ends the armed scenario, if there is one.
func (a *App) ChaosOff(reason string) {
	if a.chaos != nil {
		a.chaos.Off(reason)
	}
}

// chaosNotes returns a note for the web UI while a scenario is armed.
func (a *App) chaosNotes() []live.Note {
	if a.chaos == nil {
		return nil
	}
	s := a.chaos.Status()
	if !s.Armed {
		return nil
	}
	return []live.Note{live.ChaosNote(s.Name, s.DryRun, time.Now().Add(s.Left))}
}
