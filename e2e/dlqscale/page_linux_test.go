package dlqscale

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// BenchmarkPage needs -benchtime 1x.
func BenchmarkPage(b *testing.B) {
	program, err := gateway.Program()
	if err != nil {
		b.Fatal(err)
	}
	registry := registrytest.Start(b)
	writers := valueWriters(b, registry)

	for _, topic := range []struct {
		format  string
		letters int
	}{{"json", 10_000}, {"json", 100_000}, {"json", 1_000_000}, {"text", 1_000_000}, {"avro", 1_000_000}, {"protobuf", 1_000_000}} {
		b.Run(fmt.Sprintf("%s=%d", topic.format, topic.letters), func(b *testing.B) {
			cluster, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
			if err != nil {
				b.Fatal(err)
			}
			defer cluster.Close()
			writeDeadLetters(b, cluster, topic.letters, writers[topic.format])
			if _, err := cluster.CreateTopic(b.Context(), redrive.HistoryTopic, 1); err != nil { // for the bare reader
				b.Fatal(err)
			}

			start := func(b *testing.B) *page {
				return startPage(b, dlqCommand(b, program, cluster, "ui", "--schema-registry", registry.URL()))
			}
			b.Run("open", func(b *testing.B) { measurePage(b, start(b), cluster) })
			if topic.format != "json" {
				return
			}
			b.Run("replay-one", func(b *testing.B) { measureReplay(b, start(b)) })
			replayAllButOpen(b, program, cluster, topic.letters-1)
			b.Run("replayed", func(b *testing.B) { measurePage(b, start(b), cluster) })
		})
	}
}

// page is a running "dlq ui" that has read its dead letters.
type page struct {
	b               *testing.B
	cmd             *exec.Cmd
	address, secret string
}

// pageResult has the fields of all responses that the benchmark needs.
type pageResult struct {
	ID, Phase    string
	Total, Count int
	Causes       []struct{ ID string }
	Letters      []struct {
		ID      string
		Preview *struct{}
	}
	Search struct{ Running *struct{} }
}

var pageLink = regexp.MustCompile(`(http://\S+)/#secret=(\w+)`)

func startPage(b *testing.B, cmd *exec.Cmd) *page {
	startedAt := time.Now()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = cmd.Wait() })

	p := &page{b: b, cmd: cmd}
	for lines := bufio.NewScanner(out); p.address == "" && lines.Scan(); {
		if link := pageLink.FindStringSubmatch(lines.Text()); link != nil {
			p.address, p.secret = link[1], link[2]
		}
	}
	p.await("causes", nil, func(result *pageResult) bool { return result != nil })
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(time.Since(startedAt).Seconds(), "start-s")
	return p
}

type request = map[string]any

func (p *page) ask(path string, body request) *pageResult {
	text, _ := json.Marshal(body)
	post, err := http.NewRequestWithContext(p.b.Context(), http.MethodPost, p.address+"/api/"+path, bytes.NewReader(text))
	if err != nil {
		p.b.Fatal(err)
	}
	post.Header.Set("X-Ackproxy-Secret", p.secret)
	response, err := http.DefaultClient.Do(post)
	if err != nil {
		p.b.Fatal(err)
	}
	defer response.Body.Close()

	var parsed struct {
		Result *pageResult
		Error  string
	}
	if err := json.NewDecoder(response.Body).Decode(&parsed); err != nil || parsed.Error != "" {
		p.b.Fatalf("%s: %v %s", path, err, parsed.Error)
	}
	return parsed.Result
}

func (p *page) await(path string, body request, isDone func(*pageResult) bool) *pageResult {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if result := p.ask(path, body); isDone(result) {
			return result
		}
	}
}

func (p *page) reportPeak() {
	var peakKiB float64
	scanProcField(p.cmd, "status", "VmHWM:", &peakKiB)
	p.b.ReportMetric(peakKiB/1024, "peak-MiB")
}

// measurePage reports the slowest of several requests for each screen. None of them is in a cache.
func measurePage(b *testing.B, p *page, cluster *kafka.Cluster) {
	slowest := map[string]time.Duration{}
	show := func(screen, path string, body request) *pageResult {
		startedAt := time.Now()
		result := p.ask(path, body)
		slowest[screen] = max(slowest[screen], time.Since(startedAt))
		return result
	}

	for _, cause := range show("causes", "causes", nil).Causes {
		for _, number := range []int{0, 1, 100, 1 << 20} {
			letters := show("letters", "letters", request{"cause": cause.ID, "page": number}).Letters
			if letters[0].Preview == nil {
				b.Fatal("a row has no value")
			}
			show("letter", "letter", request{"id": letters[0].ID})
		}
	}
	for screen, took := range slowest {
		b.ReportMetric(float64(took.Milliseconds()), screen+"-ms")
	}

	var ratios, firstHits, times []float64
	for round := range 3 {
		bare := measure(b, bareReader(b, cluster), bareReaderDone)
		firstHit, took := p.search(fmt.Sprint("cus_101", round))
		ratios = append(ratios, took.Seconds()/bare.elapsed.Seconds())
		firstHits = append(firstHits, firstHit.Seconds())
		times = append(times, took.Seconds())
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	b.ReportMetric(median(firstHits), "first-hit-s")
	b.ReportMetric(median(times), "search-s")
	b.ReportMetric(median(ratios), "search/bare")
	p.reportPeak()
}

func (p *page) search(text string) (firstHit, took time.Duration) {
	startedAt := time.Now()
	found := p.await("letters", request{"search": text}, func(result *pageResult) bool {
		if result.Total > 0 && firstHit == 0 {
			firstHit = time.Since(startedAt)
		}
		return result.Search.Running == nil
	})
	if found.Total == 0 {
		p.b.Fatalf("%s was not found", text)
	}
	return firstHit, time.Since(startedAt)
}

func measureReplay(b *testing.B, p *page) {
	await := func(id, phase, metric string) {
		startedAt := time.Now()
		action := p.await("action/show", request{"id": id}, func(a *pageResult) bool { return a.Phase != "checking" && a.Phase != "running" })
		if action.Phase != phase || action.Count != 1 {
			b.Fatalf("got %+v, want one job %s", action, phase)
		}
		b.ReportMetric(time.Since(startedAt).Seconds(), metric)
	}

	id := p.ask("action/prepare", request{"kind": "replay", "ids": []string{dlqTopic + "/1/0"}}).ID
	await(id, "ready", "check-s")
	p.ask("action/start", request{"id": id})
	await(id, "done", "replay-s")
	p.reportPeak()
}
