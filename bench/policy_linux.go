package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// lettersTopic gets the dead letters.
const lettersTopic = "dlq.orders"

// sidecarPolicy is the configuration of a sidecar with dead letters.
const sidecarPolicy = `policies:
  - name: letters
    builtin: dlq
    config:
      cluster: {bootstrap: [%[1]q]}
      source: {bootstrap: [%[1]q]}
      create: {partitions: 3}
      topic: %[2]s
`

// policyFile writes the configuration with the policy dlq, and returns its path. The policy's own clients need a cluster
// that answers them, so they get an embedded one.
func (b *bench) policyFile() (path string, err error) {
	if b.letters == nil {
		if b.letters, err = testkit.NewBroker(kfake.SeedTopics(3, lettersTopic)); err != nil {
			return "", err
		}
	}
	return b.writePolicy(b.letters.ListenAddrs()[0])
}

// writePolicy sets the cluster of the policy, for the contenders that start from now on.
func (b *bench) writePolicy(bootstrap string) (path string, err error) {
	path = filepath.Join(b.dir, "policy.yaml")
	return path, os.WriteFile(path, fmt.Appendf(nil, sidecarPolicy, bootstrap, lettersTopic), 0o600)
}

// checkRecordsKept rejects a few records. No metric shows the records that a proxy keeps, but only these can give a dead
// letter the payload "full".
func (b *bench) checkRecordsKept(ctx context.Context, r *peer.Running) error {
	spec := load.Spec{Addr: r.Addr, TLS: r.TLS, Kind: frames.Member100, ShareVersion: r.ShareVersion, FirstRequest: r.NextRequest, Conns: 1, Depth: 1, AtLeast: 2}
	got, err := generate(ctx, spec, nil)
	if err != nil {
		return err
	}
	r.NextRequest = got.NextRequest
	return checkLetters(ctx, r, float64(got.Answered))
}

// deadLetters returns how many dead letters a proxy has written from records that it had kept.
func deadLetters(ctx context.Context, r *peer.Running) (float64, error) {
	if !r.Setup.HasPolicy() {
		return 0, nil
	}
	m, err := gateway.Sums(ctx, r.Admin)
	return m[`ackproxy_dlq_letters_total{payload="full"}`], err
}

// checkLetters returns an error if a proxy has the policy, and has written fewer dead letters since its start.
func checkLetters(ctx context.Context, r *peer.Running, wanted float64) error {
	written, err := deadLetters(ctx, r)
	if err == nil && r.Setup.HasPolicy() && written < wanted {
		err = fmt.Errorf("%.0f Rejects have no dead letter from a record that the proxy has kept", wanted-written)
	}
	return err
}

// checkDecided returns an error if a proxy has the policy, and that has decided fewer requests than were sent.
func checkDecided(ctx context.Context, r *peer.Running, before float64, requests uint64) error {
	after, err := decisions(ctx, r)
	if err == nil && r.Setup == peer.DLQ && after-before < float64(requests) {
		err = fmt.Errorf("the policy has decided %.0f of %d requests", after-before, requests)
	}
	return err
}

// decisions returns how many requests the policies of a proxy have decided.
func decisions(ctx context.Context, r *peer.Running) (n float64, err error) {
	if r.Setup != peer.DLQ {
		return 0, nil
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.Admin+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	answer, err := http.DefaultClient.Do(q)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(answer.Body)
	for _, m := range families["ackproxy_policy_seconds"].GetMetric() {
		n += float64(m.GetHistogram().GetSampleCount())
	}
	return n, err
}
