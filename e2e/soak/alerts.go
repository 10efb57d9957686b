package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ackproxy/ackproxy/e2e/prometheus"
)

const (
	maxPages     = 2 // for one fault
	maxAlertWait = 6 * time.Minute
	// followUp is how long a fault goes on after its alert, so that further pages can show.
	followUp = time.Minute
	// An alert must end so soon after its fault, and that of a loss so soon after it has begun.
	maxAfterFault = 3 * time.Minute
	maxAfterLoss  = 15 * time.Minute
)

// expectation says which alerts a fault should raise. Any other page is false.
type expectation struct {
	alert   string // must fire
	loss    bool   // it is that of a loss
	mayPage []string
}

// occurrence is a fault that has happened.
type occurrence struct {
	injection
	from, to time.Time
}

func (o *occurrence) explains(a prometheus.Alert) bool {
	named := a.Name == o.alert || slices.Contains(o.mayPage, a.Name)
	return named && a.From.After(o.from) && a.From.Before(o.to.Add(maxAfterFault))
}

// cause returns the index of the fault that explains an alert, or -1. If the fault was repeated, that is the later one.
func cause(happened []occurrence, a prometheus.Alert) int {
	for i, o := range slices.Backward(happened) {
		if o.explains(a) {
			return i
		}
	}
	return -1
}

// awaitAlert lets a fault last until its alert has fired. The table shows if it has not.
func (r *rig) awaitAlert(ctx context.Context, name string, since time.Time) {
	_ = await(ctx, maxAlertWait+followUp, name, func() bool {
		return slices.ContainsFunc(r.prometheus.Alerts(), func(a prometheus.Alert) bool {
			return a.Name == name && a.From.After(since) && time.Since(a.From) > followUp
		})
	})
}

// awaitQuiet waits for the end of all pages, which finish would raise again.
func (r *rig) awaitQuiet(ctx context.Context) []prometheus.Alert {
	fires := func(a prometheus.Alert) bool { return a.Page && a.To.IsZero() }
	if err := await(ctx, maxAfterLoss, "the end of all pages", func() bool { return !slices.ContainsFunc(r.prometheus.Alerts(), fires) }); err != nil {
		log.Print(err)
	}
	return r.prometheus.Alerts()
}

// printAlerts prints a row for each alert, and for each that is missing. It reports whether all are ok.
func printAlerts(out io.Writer, happened []occurrence, alerts []prometheus.Alert) (ok bool) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "\nFAULT\tALERT\tPAGE\tFIRED AFTER\tLASTED\t\tSUMMARY")
	ok = true
	pages := make([]int, len(happened))
	hasFired := make([]bool, len(happened))
	for _, a := range alerts {
		fault, after, result := "none", "", "not checked"
		if i := cause(happened, a); i >= 0 {
			if a.Page {
				pages[i]++
			}
			fault = happened[i].label
			after = a.From.Sub(happened[i].from).Round(time.Second).String()
			problems := happened[i].problems(a, pages[i], hasFired[i])
			hasFired[i] = hasFired[i] || a.Name == happened[i].alert
			ok = ok && problems == nil
			result = cmp.Or(strings.Join(problems, ", "), "ok")
		} else if a.Page {
			ok = false
			result = "FALSE PAGE"
		}
		lasted := "goes on"
		if !a.To.IsZero() {
			lasted = a.To.Sub(a.From).Round(time.Second).String()
		}
		fmt.Fprintf(table, "%s\t%s\t%v\t%s\t%s\t%s\t%s\n", fault, a.Name, a.Page, after, lasted, result, a.Summary)
	}
	for i, o := range happened {
		if o.alert != "" && !hasFired[i] {
			ok = false
			fmt.Fprintf(table, "%s\t%s\t\t\t\tMISSING\t\n", o.label, o.alert)
		}
	}
	return ok
}

// problems returns what is wrong with an alert of the fault, which has had so many pages. hasFired says that the
// fault has already raised its own alert.
func (o *occurrence) problems(a prometheus.Alert, pages int, hasFired bool) (all []string) {
	if a.Name == o.alert && !hasFired && a.From.Sub(o.from) > maxAlertWait {
		all = append(all, "LATE")
	}
	if a.Page && pages > maxPages {
		all = append(all, "TOO MANY PAGES")
	}
	due := o.to.Add(maxAfterFault)
	if o.loss {
		due = a.From.Add(maxAfterLoss)
	}
	if a.To.IsZero() || a.To.After(due) {
		all = append(all, "ENDS LATE")
	}
	return all
}
