//go:build !nochaos

package app

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/live"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// KillFile is the name of the file in the state directory that stops fault injection, and prevents it while the file
// exists.
const KillFile = "chaos.off"

// chaosSwitch controls fault injection in the proxy.
type chaosSwitch = *chaos.Switch

// ArmRequest is the request of "chaos arm".
type ArmRequest struct {
	Name     string   `json:"name"`
	Scenario string   `json:"scenario"` // the text of the scenario
	Groups   []string `json:"groups"`
	Topics   []string `json:"topics"`
	Seconds  float64  `json:"seconds"`
	Ratio    float64  `json:"ratio"`
	Times    int      `json:"times"`
	DryRun   bool     `json:"dry_run"`
}

// Check validates the limits of the request.
func (r *ArmRequest) Check() error {
	switch {
	case !(r.Seconds > 0 && r.Seconds <= chaos.Longest.Seconds()):
		return fmt.Errorf("--for: write more than 0 and at most %s", settings.FormatDuration(chaos.Longest))
	case !(r.Ratio > 0 && r.Ratio <= 1):
		return errors.New("--ratio: write more than 0 and at most 1")
	case r.Times < 1:
		return errors.New("--times: write 1 or more")
	}
	return nil
}

// Narrow limits the scenario to the groups and topics of the request, and reports rules that would strike everyone.
func (r *ArmRequest) Narrow(s *chaos.Scenario, m *settings.Mistakes) {
	s.Narrow(r.Groups, r.Topics)
	s.CheckScope(m)
}

// allowChaos creates the switch for fault injection if --allow-chaos is set.
func (a *App) allowChaos(all *policies) (err error) {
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
	a.chaos = &chaos.Switch{Chain: all.chain, Protect: protect, Kill: filepath.Join(a.config.State.Dir, KillFile), Changed: a.chaosChanged,
		TopicName: func(id codec.UUID) (string, bool) { return a.server.TopicName(id) }}
	a.log.Warn().Strs("protected", a.config.Chaos.Protect).Str("off", a.chaos.Kill).Msg("users of this machine can inject faults (--allow-chaos)")
	return a.chaos.Register(a.Metrics)
}

// chaosChanged logs and audits that a scenario was armed or has ended.
func (a *App) chaosChanged(s chaos.Status) {
	kind, left := "chaos_off", s.Left.Round(time.Second)
	if s.Armed {
		kind = "chaos_armed"
	}
	a.log.Warn().Str("scenario", s.Name).Str("for", left.String()).Bool("dry_run", s.DryRun).Str("ended", s.Ended).Msg(kind)
	fields := []audit.Field{{Name: "scenario", Value: s.Name}, {Name: "dry_run", Value: s.DryRun}, {Name: "rules", Value: s.Rules}}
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
func (a *App) ChaosOff(why string) {
	if a.chaos != nil {
		a.chaos.Off(why)
	}
}

// serveChaos adds the paths for fault injection to the admin port. Only users of this machine may use them, whatever
// admin.readable_from says.
func (a *App) serveChaos(mux *http.ServeMux) {
	if !a.config.Chaos.Allowed {
		return
	}
	mux.HandleFunc("GET /chaos", live.Local(a.chaosStatus))
	mux.HandleFunc("POST /chaos", live.Local(fromPrograms(a.armChaos)))
	mux.HandleFunc("POST /chaos/off", live.Local(fromPrograms(func(w http.ResponseWriter, r *http.Request) {
		a.ChaosOff("chaos off was called")
		a.chaosStatus(w, r)
	})))
}

// fromPrograms refuses requests that a web page can send without a preflight request of the browser.
func fromPrograms(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
			http.Error(w, "send Content-Type: application/json", http.StatusUnsupportedMediaType)
			return
		}
		next(w, r)
	}
}

func (a *App) chaosStatus(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = term.WriteJSON(w, a.chaos.Status())
}

func (a *App) armChaos(w http.ResponseWriter, r *http.Request) {
	var in ArmRequest
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&in)
	if err == nil {
		err = in.Check()
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s, m := chaos.Parse([]byte(in.Scenario))
	if in.Narrow(s, m); m.Err() != nil {
		http.Error(w, m.Err().Error(), http.StatusBadRequest)
		return
	}
	terms := chaos.Terms{For: time.Duration(in.Seconds * float64(time.Second)), Limits: chaos.Limits{Ratio: in.Ratio, Times: in.Times}, DryRun: in.DryRun}
	if err := a.chaos.Arm(in.Name, s, terms); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	a.chaosStatus(w, r)
}

// chaosNotes returns a note for the live page while a scenario is armed.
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
