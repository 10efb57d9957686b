//go:build !nochaos

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// scenarioReport is the result of one scenario.
type scenarioReport struct {
	Name string `json:"scenario"`
	consumertest.Result
	Seconds float64 `json:"seconds"`
	Error   string  `json:"error,omitempty"`  // why the scenario could not run
	Repeat  string  `json:"repeat,omitempty"` // the command that repeats a failure

	scenario *chaos.Scenario
}

// runScenarios runs the scenarios one after the other, because an application may have one port and one database.
func (c *testCommand) runScenarios(reports []*scenarioReport) error {
	ctx, done := signal.NotifyContext(cli.ContextOf(c.cmd), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer done()

	for _, r := range reports {
		r.Error = "not run"
	}

	// The report is written first and after each scenario, so that a killed job leaves no earlier success behind.
	if err := c.writeJUnit(reports); err != nil {
		return cli.UsageErrorf("%w", err)
	}

	for i, r := range reports {
		c.DeleteTopic = i < len(reports)-1
		failure := c.runScenario(ctx, r)
		if err := errors.Join(c.writeJUnit(reports), c.writeAuditLog(reports, i)); err != nil ||
			(failure != nil && len(reports) == 1) {
			return cli.Failed(errors.Join(failure, err))
		}

		if c.format != cli.FormatJSON {
			if err := c.printReport(r, len(reports) > 1); err != nil {
				return err
			}
		}

		r.Audit = nil
		if r.Deliveries == 0 && !slices.ContainsFunc(r.Faults, func(f chaos.Count) bool { return f.Struck > 0 }) {
			break // no fault is to blame, so the other scenarios would fail in the same way
		}
	}

	ok := !slices.ContainsFunc(reports, func(r *scenarioReport) bool { return !r.OK })
	if err := c.printSummary(reports, ok); err != nil || ok {
		return err
	}
	return &cli.ExitError{Status: cli.StatusNo}
}

func (c *testCommand) runScenario(ctx context.Context, r *scenarioReport) error {
	began := time.Now()
	c.Scenario = r.scenario
	c.FixedLock = c.fixedLock[r.scenario]

	result, err := consumertest.Run(ctx, c.Options)
	if err != nil {
		r.Error = err.Error()
	} else {
		r.Result, r.Error = *result, ""
	}

	r.Seconds = float64(time.Since(began).Milliseconds()) / 1000
	if !r.OK {
		r.Repeat = c.commandToRerunScenario(r)
	}
	return err
}

// commandToRerunScenario returns the command line that runs one scenario again. It overwrites no report.
func (c *testCommand) commandToRerunScenario(r *scenarioReport) string {
	words := []string{os.Args[0], "chaos", "test", r.Name, fmt.Sprintf("--seed=%d", r.scenario.Seed)}
	c.cmd.Flags().Visit(func(f *pflag.Flag) {
		switch list, isList := f.Value.(pflag.SliceValue); {
		case slices.Contains([]string{"seed", "junit", "log", "output"}, f.Name):
		case isList:
			words = append(words, "--"+f.Name, strings.Join(list.GetSlice(), ","))
		case f.Value.Type() != "bool":
			words = append(words, "--"+f.Name, f.Value.String())
		case f.Value.String() == "true":
			words = append(words, "--"+f.Name)
		}
	})

	words = append(append(words, "--"), c.Command...)
	for i, word := range words {
		words[i] = consumertest.ShellQuote(word)
	}
	return strings.Join(words, " ")
}

// writeAuditLog writes the audit log of a scenario. Each has its own file, because all use the same offsets.
func (c *testCommand) writeAuditLog(reports []*scenarioReport, i int) error {
	path := c.logPath
	r := reports[i]
	if path == "" || r.Error != "" {
		return nil
	}
	if ext := filepath.Ext(path); len(reports) > 1 {
		path = fmt.Sprintf("%s.%d-%s%s",
			strings.TrimSuffix(path, ext), i+1, strings.TrimSuffix(filepath.Base(r.Name), filepath.Ext(r.Name)), ext)
	}
	return writeFile("--log", path, r.Audit, 0o640)
}

func writeFile(flag, path string, content []byte, mode os.FileMode) error {
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, content, mode)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	return nil
}
