//go:build frameworks

package frameworks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// lane is a rig that goes through some steps. Lanes run side by side, because they mostly wait.
type lane struct {
	name  string
	app   application
	steps []step
}

// With its defaults, Quarkus needs minutes for a step, so it has several lanes.
var lanes = []lane{
	{name: "spring", app: spring, steps: allSteps},
	{name: "tuned", app: tunedQuarkus, steps: allSteps},
	{name: "quarkus-a", app: quarkus, steps: []step{noRule, resume, resumeAtOnce, rateLimit, proxyRestart}},
	{name: "quarkus-b", app: quarkus, steps: []step{batchLimit, fitLock, removal, redriveFailed}},
}

func TestFrameworks(t *testing.T) {
	spring.build(t)
	quarkus.build(t)

	cluster, err := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
	noError(t, err)
	defer cluster.Close()

	dir, err := os.MkdirTemp("", "ackproxy-frameworks-")
	noError(t, err)

	results := &table{cells: map[[2]string]string{}}
	var running sync.WaitGroup
	for _, l := range lanes {
		running.Go(func() {
			t.Run(l.name, func(t *testing.T) {
				newRig(t, cluster, l.app, l.name, filepath.Join(dir, l.name)).runSteps(l.steps, results)
			})
		})
	}
	running.Wait()

	fmt.Print(results.format(spring, quarkus, tunedQuarkus))
	if t.Failed() {
		t.Logf("files are kept in %s", dir)
		return
	}
	noError(t, os.RemoveAll(dir))
}

func (r *rig) runSteps(steps []step, results *table) {
	// Quarkus polls less often the longer it has worked, so a new process would look better than those in production.
	for range 3 {
		r.awaitFinished(r.produce(backlog / 2))
		r.awaitSettled()
	}

	for _, s := range steps {
		p := s.run(r)
		noError(r, os.WriteFile(r.rulesFile, []byte("rules: []\n"), 0o600))
		r.awaitFinished(p.ids)
		r.awaitSettled()

		cell := describeWork(r.workOf(r.proxied, p.ids), p.proxiedFrom) + " / " +
			describeWork(r.workOf(r.direct, p.ids), p.directFrom)
		r.Logf("%s: %s", s.name, cell)
		results.set(s, r.app, cell)
	}
	r.compareAuditWithLedger()
}

// describeWork says how long a group has needed, or how far it has come within the window.
func describeWork(w work, from time.Time) string {
	all := len(w.finishedAt)
	text := fmt.Sprintf("%.0f s", w.finishedAt[all-1].Sub(from).Seconds())
	if inTime := w.finishedBy(from.Add(window)); inTime < all {
		text = fmt.Sprintf("**%d of %d**", inTime, all)
	}
	if w.repeats > 0 {
		text += fmt.Sprintf(", %d twice", w.repeats)
	}
	return text
}

type table struct {
	mu    sync.Mutex
	cells map[[2]string]string // by the names of the step and the application
}

func (t *table) set(s step, app application, cell string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cells[[2]string{s.name, app.name}] = cell
}

// format returns the table in Markdown.
func (t *table) format(apps ...application) string {
	var text strings.Builder
	text.WriteString("| Behind sidecars / direct |")
	for _, app := range apps {
		fmt.Fprintf(&text, " %s |", app.name)
	}
	text.WriteString("\n|" + strings.Repeat("---|", len(apps)+1) + "\n")

	for _, s := range allSteps {
		fmt.Fprintf(&text, "| %s |", s.name)
		for _, app := range apps {
			fmt.Fprintf(&text, " %s |", t.cells[[2]string{s.name, app.name}])
		}
		text.WriteString("\n")
	}
	return text.String()
}
