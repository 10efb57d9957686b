package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/ackproxy/ackproxy/e2e/prometheus"
)

func (r *rig) startPrometheus(ctx context.Context) (err error) {
	if err := r.publishTargets(); err != nil {
		return err
	}
	scrapes := fmt.Sprintf("[{job_name: ackproxy/ackproxy-sidecars, file_sd_configs: [{files: [%q], refresh_interval: 5s}]}]", r.path("targets.json"))
	r.prometheus, err = prometheus.Start(ctx, r.dir, scrapes)
	return err
}

// publishTargets gives all proxies and the page the labels that pods have.
func (r *rig) publishTargets() error {
	target := func(address, pod, container string) settings {
		return settings{"targets": []string{address}, "labels": settings{"namespace": "soak", "pod": pod, "container": container}}
	}
	targets := []settings{target(pageAddress, "live", "live")}
	for _, p := range slices.Concat(r.sidecars, r.replicas, r.others) {
		targets = append(targets, target(p.ip+":9464", p.name, "ackproxy"))
	}
	text, err := json.Marshal(targets)
	return errors.Join(err, os.WriteFile(r.path("targets.part"), text, 0o644), os.Rename(r.path("targets.part"), r.path("targets.json")))
}
