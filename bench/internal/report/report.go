// Package report has the results of a benchmark run: figures for each contender, workload and round, and a description
// of the machine.
package report

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/stats"
)

// Format is the version of the JSON format.
const Format = 1

// Report is one run.
type Report struct {
	Format    int          `json:"format"`
	Mode      string       `json:"mode"` // "peers" or "kafka"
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
	Figures  map[Metric][]float64 `json:"figures"`            // one for each round, in order
	Syscalls map[string]float64   `json:"syscalls,omitempty"` // per request, by name; measured with strace, which slows the proxy down
	Errors   []string             `json:"errors,omitempty"`
}

// Metric is what a figure measures, with its unit.
type Metric string

// The metrics.
const (
	Requests    Metric = "req_s"
	Records     Metric = "records_s"
	P50         Metric = "p50_us"
	P99         Metric = "p99_us"
	P999        Metric = "p99.9_us"
	CPURequest  Metric = "cpu_us_req" // only of the proxy
	CPURecord   Metric = "cpu_us_record"
	BrokerRec   Metric = "broker_cpu_us_record"
	ClientRec   Metric = "clients_cpu_us_record"
	Bandwidth   Metric = "mb_s" // frames in both directions, in 10⁶ bytes
	CPUMegabyte Metric = "cpu_ms_mb"
	Syscalls    Metric = "syscalls_req"
	RSS         Metric = "rss_mib" // at the end of the measurement
	RSSIdle     Metric = "rss_start_mib"
	RSS1000     Metric = "rss_1000_mib" // with 1,000 idle connections
	PerConn     Metric = "kib_conn"     // resident memory for each idle connection
	FDsConn     Metric = "fds_conn"
	Idle        Metric = "idle_conns"
	CPUProxy    Metric = "proxy_cpu_pct" // percentage of one processor
	CPULoad     Metric = "generator_cpu_pct"
	CPUBroker   Metric = "broker_cpu_pct"
	AuditLost   Metric = "audit_lost"      // events that were dropped
	NoIntent    Metric = "intent_failures" // requests that were forwarded without an intent
	PerFetch    Metric = "records_fetch"
	AuditLines  Metric = "audit_written"
)

// metricFacts has the header and the digits of each column, and whether more is better (1), worse (-1) or neither (0).
var metricFacts = map[Metric]struct {
	head   string
	digits int
	better int
}{
	Requests: {"req/s", 0, 1}, Records: {"records/s", 0, 1}, P50: {"p50 µs", 0, -1}, P99: {"p99 µs", 0, -1}, P999: {"p99.9 µs", 0, -1},
	CPURequest: {"CPU µs/req", 1, -1}, CPURecord: {"proxy CPU µs/record", 1, -1}, BrokerRec: {"broker CPU µs/record", 1, 0},
	ClientRec: {"clients' CPU µs/record", 1, 0}, Bandwidth: {"MB/s", 0, 1}, CPUMegabyte: {"CPU ms/MB", 3, -1}, Syscalls: {"syscalls/req", 2, -1},
	RSS: {"RSS MiB", 1, -1}, RSSIdle: {"RSS MiB at start", 1, -1}, RSS1000: {"RSS MiB, 1,000 conns", 1, -1}, PerConn: {"KiB/conn", 1, -1},
	FDsConn: {"fds/conn", 1, -1}, Idle: {"idle conns", 0, 0}, CPUProxy: {"proxy CPU %", 1, 0}, CPULoad: {"gen. CPU %", 0, 0},
	CPUBroker: {"broker CPU %", 0, 0}, AuditLost: {"audit lost", 0, -1}, AuditLines: {"audit written", 0, 0},
	NoIntent: {"intent failures", 0, -1}, PerFetch: {"records/fetch", 0, 0},
}

// Head returns the column header of the metric.
func (m Metric) Head() string { return metricFacts[m].head }

// Better returns 1 if more is better, -1 if less is better, or 0.
func (m Metric) Better() int { return metricFacts[m].better }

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
	for _, c := range r.Cells {
		if c.Peer == peer && c.Workload == workload {
			return c.Figures[m]
		}
	}
	return nil
}

// Add adds the figures of a round.
func (c *Cell) Add(figures map[Metric]float64) {
	for m, v := range figures {
		c.Figures[m] = append(c.Figures[m], v)
	}
}

// Median returns the median for a cell and a metric, or NaN if there are no figures.
func (r *Report) Median(peer, workload string, m Metric) float64 {
	return stats.Median(r.Figures(peer, workload, m))
}

// Save writes the report as JSON.
func (r *Report) Save(path string) error {
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("the report: %w", err)
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}

// Load reads a report written by Save.
func Load(path string) (*Report, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &Report{}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if r.Format != Format {
		return nil, fmt.Errorf("%s: format %d, not %d", path, r.Format, Format)
	}
	return r, nil
}
