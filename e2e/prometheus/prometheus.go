// Package prometheus runs a real Prometheus with the shipped rules, and keeps the history of its alerts. Only one can
// run in a process.
package prometheus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// Address is where it listens. Set a free one before Start, unless the test has a network namespace of its own.
var Address = "127.0.0.1:9090"

// Alert is one time that an alert has fired.
type Alert struct {
	Name     string
	Summary  string // the longest one, which names most pods
	Page     bool
	From, To time.Time // To is zero while it fires

	labels string
}

// Server is a running Prometheus. The caller must call Close.
type Server struct {
	process *kafka.Process
	cancel  context.CancelFunc
	watcher sync.WaitGroup

	mu     sync.Mutex
	alerts []Alert
}

// Start starts it with its files in dir. scrapes is the YAML of scrape_configs, in one line. The intervals are those of the
// Prometheus Operator. ruleEdits are pairs of an old and a new text in the rules, for an alert that waits longer than a test.
func Start(ctx context.Context, dir, scrapes string, ruleEdits ...string) (*Server, error) {
	root, err := kafka.ModuleRoot()
	if err := errors.Join(err, kafka.Need("prometheus", "prometheus")); err != nil {
		return nil, err
	}
	rules, err := os.ReadFile(filepath.Join(root, "deploy/prometheus/rules.yaml"))
	if err != nil {
		return nil, err
	}
	rulesFile := filepath.Join(dir, "prometheus-rules.yaml")
	if err := os.WriteFile(rulesFile, []byte(strings.NewReplacer(ruleEdits...).Replace(string(rules))), 0o644); err != nil {
		return nil, err
	}

	config := filepath.Join(dir, "prometheus.yaml")
	text := fmt.Sprintf("global: {scrape_interval: 30s, evaluation_interval: 30s}\nrule_files: [%q]\nscrape_configs: %s\n",
		rulesFile, scrapes)
	out, err := os.Create(filepath.Join(dir, "prometheus.log"))
	if err := errors.Join(err, os.WriteFile(config, []byte(text), 0o644)); err != nil {
		return nil, err
	}
	defer out.Close()
	args := []string{"--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "prometheus"), "--web.listen-address", Address}
	s := &Server{}
	s.process, err = kafka.Start("prometheus", args, kafka.ProcessOptions{Output: out})
	if err != nil {
		return nil, err
	}
	if err := s.process.Until(ctx, "Prometheus", func(ctx context.Context) bool { return s.poll(ctx) == nil }); err != nil {
		return nil, err
	}
	ctx, s.cancel = context.WithCancel(ctx)
	s.watcher.Go(func() {
		for kafka.Sleep(ctx, 5*time.Second) == nil {
			if err := s.poll(ctx); err != nil && ctx.Err() == nil {
				log.Print("Prometheus: ", err)
			}
		}
	})
	return s, nil
}

// Close stops it.
func (s *Server) Close() error {
	s.cancel()
	s.watcher.Wait()
	return s.process.Kill()
}

// Alerts returns all that have fired, oldest first.
func (s *Server) Alerts() []Alert {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.alerts)
}

func (s *Server) poll(ctx context.Context) error {
	var data struct {
		Alerts []struct {
			Labels, Annotations map[string]string
			State               string
		}
	}
	if err := get(ctx, "alerts", &data); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	firing := map[string]bool{}
	for _, a := range data.Alerts {
		if a.State != "firing" {
			continue
		}
		labels := fmt.Sprint(a.Labels)
		firing[labels] = true
		i := slices.IndexFunc(s.alerts, func(known Alert) bool { return known.labels == labels && known.To.IsZero() })
		if i < 0 {
			i = len(s.alerts)
			log.Printf("%s %s: %s", a.Labels["severity"], a.Labels["alertname"], a.Annotations["summary"])
			s.alerts = append(s.alerts, Alert{Name: a.Labels["alertname"], Page: a.Labels["severity"] == "page", From: time.Now(), labels: labels})
		}
		if summary := a.Annotations["summary"]; len(summary) > len(s.alerts[i].Summary) {
			s.alerts[i].Summary = summary
		}
	}
	for i := range s.alerts {
		if a := &s.alerts[i]; a.To.IsZero() && !firing[a.labels] {
			log.Print(a.Name, " has ended")
			a.To = time.Now()
		}
	}
	return nil
}

// Value returns the result of a query, which must have one series.
func (s *Server) Value(ctx context.Context, query string) (float64, error) {
	var data struct{ Result []struct{ Value [2]any } }
	if err := get(ctx, "query?query="+url.QueryEscape(query), &data); err != nil {
		return 0, err
	}
	if len(data.Result) != 1 {
		return 0, fmt.Errorf("%s has %d series", query, len(data.Result))
	}
	return strconv.ParseFloat(fmt.Sprint(data.Result[0].Value[1]), 64)
}

func get(ctx context.Context, path string, data any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+Address+"/api/v1/"+path, nil)
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, answer.Status)
	}
	return json.NewDecoder(answer.Body).Decode(&struct{ Data any }{data})
}
