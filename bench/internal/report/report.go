// Package report has the results of a benchmark run: figures for each contender, workload and round, and a description
// of the machine.
package report

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/proc"
)

// Format is the version of the JSON format.
const Format = 1

// Report is one run.
type Report struct {
	Format    int          `json:"format"`
	Mode      string       `json:"mode"` // "peers" or "dlq"
	Started   time.Time    `json:"started"`
	Seconds   float64      `json:"seconds"`
	Command   []string     `json:"command"`
	Commit    string       `json:"commit"` // with "-dirty" if files were changed
	Go        string       `json:"go"`
	Machine   proc.Machine `json:"machine"`
	Namespace bool         `json:"network_namespace"` // all processes ran in a separate network namespace
	Rounds    int          `json:"rounds"`
	Peers     []Peer       `json:"peers"`
	Missing   []Missing    `json:"missing"`
	Workloads []Workload   `json:"workloads"`
	Cells     []Cell       `json:"cells"`
	Findings  []string     `json:"findings"` // about the measurement itself, such as failures and high load
}

// Peer is a contender that took part.
type Peer struct {
	Name    string `json:"name"`
	Title   string `json:"title"`
	Version string `json:"version"`
	Note    string `json:"note,omitempty"`
}

// Missing is a contender that did not take part.
type Missing struct {
	Name string `json:"name"`
	Why  string `json:"why"`
}

// Workload is one kind of load.
type Workload struct {
	Name          string   `json:"name"`
	Title         string   `json:"title"`
	Connections   int      `json:"connections"`
	Depth         int      `json:"depth"` // requests outstanding on each connection
	RequestBytes  int      `json:"request_bytes"`
	ResponseBytes int      `json:"response_bytes"`
	Show          []Metric `json:"show"` // the columns of its table
}

// Cell has the results of one contender with one workload.
type Cell struct {
	Peer     string               `json:"peer"`
	Workload string               `json:"workload"`
	Rounds   []int                `json:"rounds"`  // the rounds in which it was measured
	Figures  map[Metric][]float64 `json:"figures"` // one for each of Rounds
	Errors   []string             `json:"errors,omitempty"`
}

// Metric is what a figure measures, with its unit.
type Metric string

// The metrics.
const (
	Requests   Metric = "req_s"
	Records    Metric = "records_s"
	P50        Metric = "p50_us"
	P99        Metric = "p99_us"
	CPURequest Metric = "cpu_us_req" // only of the proxy
	Bandwidth  Metric = "mb_s"       // frames in both directions, in 10⁶ bytes
	RSS        Metric = "rss_mib"    // at the end of the measurement
	PerConn    Metric = "kib_conn"   // resident memory for each idle connection
	Idle       Metric = "idle_conns"
	CPUProxy   Metric = "proxy_cpu_pct" // percentage of one processor
	CPULoad    Metric = "generator_cpu_pct"
	CPUBroker  Metric = "broker_cpu_pct"
	AuditLost  Metric = "audit_lost"      // events that the proxy counted as dropped
	NoIntent   Metric = "intent_failures" // requests that were forwarded without an intent
	PerFetch   Metric = "records_fetch"
	AuditLines Metric = "audit_written"

	CPUSecond   Metric = "cpu_us_s"
	CPURecord   Metric = "cpu_us_record"
	LinesRecord Metric = "lines_record"
	BytesRecord Metric = "bytes_record" // in the audit file, or in the audit topic and its index
)

// metricFacts has the header and the digits of each column.
var metricFacts = map[Metric]struct {
	head   string
	digits int
}{
	Requests: {"req/s", 0}, Records: {"records/s", 0}, P50: {"p50 µs", 0}, P99: {"p99 µs", 0}, Bandwidth: {"MB/s", 0},
	CPURecord: {"CPU µs/record", 0}, LinesRecord: {"lines/record", 2}, BytesRecord: {"bytes/record", 0},
	CPURequest: {"CPU µs/req", 1},
	CPUSecond:  {"CPU µs/s", 0},
	CPUProxy:   {"proxy CPU %", 1}, CPULoad: {"gen. CPU %", 0}, CPUBroker: {"broker CPU %", 0},
	RSS: {"RSS MiB", 1}, PerConn: {"KiB/conn", 1}, Idle: {"idle conns", 0}, PerFetch: {"records/fetch", 0},
}

// Head returns the column header of the metric.
func (m Metric) Head() string { return metricFacts[m].head }

// Text formats a figure of this metric.
func (m Metric) Text(v float64) string { return number(v, metricFacts[m].digits) }

// Cell returns the cell of a contender and a workload, and creates it if necessary.
func (r *Report) Cell(peer, workload string) *Cell {
	for i := range r.Cells {
		if r.Cells[i].Peer == peer && r.Cells[i].Workload == workload {
			return &r.Cells[i]
		}
	}
	r.Cells = append(r.Cells, Cell{Peer: peer, Workload: workload, Figures: map[Metric][]float64{}})
	return &r.Cells[len(r.Cells)-1]
}

// Figures returns the figures for a cell and a metric, or nil if there are none.
func (r *Report) Figures(peer, workload string, m Metric) []float64 {
	return r.find(peer, workload).Figures[m]
}

// find returns a cell, or an empty one.
func (r *Report) find(peer, workload string) Cell {
	for _, c := range r.Cells {
		if c.Peer == peer && c.Workload == workload {
			return c
		}
	}
	return Cell{}
}

// Add adds the figures of a round.
func (c *Cell) Add(round int, figures map[Metric]float64) {
	c.Rounds = append(c.Rounds, round)
	for m, v := range figures {
		c.Figures[m] = append(c.Figures[m], v)
	}
}

// Save writes the report as JSON.
func (r *Report) Save(path string) error {
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("the report: %w", err)
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
