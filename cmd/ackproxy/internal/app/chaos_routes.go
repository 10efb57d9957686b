//go:build !nochaos

package app

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// serveChaos adds the paths for fault injection to the admin port. Only users of this machine may use them, whatever
// admin.readable_from says.
func (a *App) serveChaos(mux *http.ServeMux) {
	if !a.config.Chaos.Allowed {
		return
	}

	mux.HandleFunc("GET /chaos", requireLocalClient(a.serveChaosStatus))
	mux.HandleFunc("GET /chaos/struck", requireLocalClient(a.awaitFault))
	var times atomic.Int64
	mux.HandleFunc("POST /chaos",
		requireLocalClient(requireJSONContentType(func(w http.ResponseWriter, r *http.Request) {
			a.armChaos(w, r, &times)
		})))

	mux.HandleFunc("POST /chaos/off",
		requireLocalClient(requireJSONContentType(func(w http.ResponseWriter, r *http.Request) {
			a.ChaosOff("chaos off was called")
			a.serveChaosStatus(w, r)
		})))
}

// requireJSONContentType refuses requests that a web page can send without a preflight request of the browser.
func requireJSONContentType(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
			http.Error(w, "send Content-Type: application/json", http.StatusUnsupportedMediaType)
			return
		}
		next(w, r)
	}
}

func (a *App) serveChaosStatus(w http.ResponseWriter, _ *http.Request) {
	writeChaosStatus(w, a.chaos.Status())
}

func writeChaosStatus(w http.ResponseWriter, s chaos.Status) {
	w.Header().Set("Content-Type", "application/json")
	_ = term.WriteJSON(w, s)
}

// flagsToFieldNames turns the flags in a message into the fields of an ArmRequest.
var flagsToFieldNames = strings.NewReplacer("--for", "seconds", "--group", "groups", "--topic", "topics", "--", "")

// readArmRequest returns a checked request that has the text of its scenario.
func (a *App) readArmRequest(body io.Reader) (in ArmRequest, warnings []string, err error) {
	decoder := json.NewDecoder(body)
	defaults := ArmRequest{Ratio: DefaultRatio, Times: DefaultTimes}
	if a.options.ForTests {
		defaults = ArmRequest{Seconds: chaos.Longest.Seconds(), Ratio: 1, Times: math.MaxInt, allowsNoTarget: true}
		decoder.DisallowUnknownFields()
	}

	in = defaults
	if err := decoder.Decode(&in); err != nil {
		return in, nil,
			fmt.Errorf(`%w (write JSON such as {"error": "INVALID_RECORD_STATE", "groups": ["orders"], "times": 1, "seconds": 60}; other faults go into "scenario")`, err)
	}

	if text, ok := chaos.Preset(in.Scenario); ok {
		in.Name = cmp.Or(in.Name, in.Scenario)
		in.Scenario = string(text)
	} else if in.Scenario != "" && !strings.Contains(in.Scenario, ":") {
		nearest, _ := settings.Closest(in.Scenario, chaos.Presets())
		return in, nil, fmt.Errorf("there is no scenario %.100q (the nearest is %s)", in.Scenario, nearest)
	}

	err = in.Check()
	if err == nil && in.Error != "" {
		warnings, err = in.UseError()
	}
	return in, warnings, err
}

// armChaos arms a scenario. A test may replace the latest one if that has used up armedFaultLimit.
func (a *App) armChaos(w http.ResponseWriter, r *http.Request, armedFaultLimit *atomic.Int64) {
	in, warnings, err := a.readArmRequest(http.MaxBytesReader(w, r.Body, 1<<20))
	if err != nil {
		http.Error(w, flagsToFieldNames.Replace(err.Error()), http.StatusBadRequest)
		return
	}

	s, m := chaos.ParseWithPlaces([]byte(in.Scenario))
	in.Narrow(s, m)
	if m.Err() != nil {
		http.Error(w, m.Err().Error(), http.StatusBadRequest)
		return
	}
	if a.draining.Load() {
		http.Error(w, "ackproxy is shutting down, and accepts no new faults", http.StatusConflict)
		return
	}

	before := a.chaos.Status()
	unfinished := func(c chaos.Count) bool { return int64(c.Struck) < armedFaultLimit.Load() || c.Delaying }
	if a.options.ForTests && before.Armed && !slices.ContainsFunc(before.Rules, unfinished) {
		a.ChaosOff("its faults are used up")
	}

	terms := chaos.Terms{
		For:    time.Duration(in.Seconds * float64(time.Second)),
		Limits: chaos.Limits{Ratio: in.Ratio, Times: in.Times},
		DryRun: in.DryRun,
	}
	if err := a.chaos.Arm(cmp.Or(in.Name, "unnamed"), s, terms); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	armedFaultLimit.Store(int64(in.Times))
	if a.draining.Load() { // the stop may have disarmed since the check above
		a.ChaosOff("ackproxy stops")
	}

	status := a.chaos.Status()
	status.Warnings = append(warnings, status.Warnings...)
	writeChaosStatus(w, status)
}

// awaitFault responds once each rule of the armed scenario has injected a fault. Anything else is an HTTP error, so
// that a test cannot overlook it.
func (a *App) awaitFault(w http.ResponseWriter, r *http.Request) {
	wait, err := settings.ParseDuration(cmp.Or(r.FormValue("wait"), "0s"))
	if err != nil || wait < 0 || wait > chaos.Longest {
		http.Error(w, "wait: write a time such as 30s, at most 1h", http.StatusBadRequest)
		return
	}

	for key := range r.Form {
		isLatestScenario := key == "scenario" && r.FormValue(key) == "latest"
		if key != "wait" && key != "rule" && !isLatestScenario {
			http.Error(w, "the parameters are wait=TIME, rule=NAME and scenario=latest", http.StatusBadRequest)
			return
		}
	}

	deadline := time.Now().Add(wait)
	control := http.NewResponseController(w) // the wait may be longer than the server's timeouts
	_ = control.SetReadDeadline(time.Time{})
	_ = control.SetWriteDeadline(deadline.Add(time.Minute))

	for r.Context().Err() == nil {
		s := a.chaos.Status()
		missing := describeMissingFaults(s.Rules, r.FormValue("rule"))
		switch {
		case !s.Armed && (s.Rules == nil || r.FormValue("scenario") != "latest"):
			// the faults may be from an earlier test
			http.Error(w, strings.TrimSuffix("nothing is armed: "+s.Ended, ": "), http.StatusConflict)
		case s.DryRun:
			http.Error(w, "no fault was injected: the scenario is a dry run", http.StatusConflict)
		case missing == "":
			writeChaosStatus(w, s)
		case s.Armed && time.Now().Before(deadline):
			time.Sleep(20 * time.Millisecond)
			continue
		default:
			http.Error(w, missing, http.StatusConflict)
		}

		return
	}

	http.Error(w, "the request was cancelled", http.StatusServiceUnavailable)
}

// describeMissingFaults explains the rules that have not injected their fault in full. If onlyRule is not empty, it
// names the one rule that counts.
func describeMissingFaults(rules []chaos.Count, onlyRule string) string {
	if onlyRule != "" && !slices.ContainsFunc(rules, func(c chaos.Count) bool { return c.Rule == onlyRule }) {
		return "the scenario has no such rule"
	}

	title := "no fault was injected"
	reasons := ""
	for _, c := range rules {
		if c.Struck > 0 {
			title = "not every fault was injected in full"
		}
		if c.Struck <= c.Shortened && cmp.Or(onlyRule, c.Rule) == c.Rule {
			reason := cmp.Or(c.WhyNone,
				"each delay was cut to half of the remaining lock (use a longer lock, as with --lock, or the fault hold)")
			reasons += "\n" + term.Visible(fmt.Sprintf("rule %s (%s): %s", c.Rule, c.Hits, reason))
		}
	}

	if reasons == "" && rules != nil {
		return ""
	}
	return title + reasons
}
