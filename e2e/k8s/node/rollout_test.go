//go:build k8s

package node

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestRolloutAfterResume replaces all pods while they work off the backlog of a pause. A batch of 100 records outlasts the lock.
func TestRolloutAfterResume(t *testing.T) {
	const perPartition = 200
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	logs := node(t)
	c, dir := setup{brokers: 1}.start(t)
	script(t, dir, `kubectl create configmap ackproxy-rules --from-literal 'rules.yaml=rules: []'
		kubectl get deployment billing -o json |
		jq '.spec.template.metadata.annotations = {"ackproxy.io/rules": "configmap/ackproxy-rules", "ackproxy.io/ca": "configmap/billing-ca"}' |
		jq '.spec.template.spec.containers[0].args += ["-work", "500", "-settings", "default"] | del(.metadata.resourceVersion)' |
		ackproxy inject -f - --image registry.example.com/ackproxy:previous | kubectl replace -f -`)
	wantSidecars(t, dir, "ackproxy ackproxy")
	oldPods := openConsumerLogs(t, logs)

	t.Log(script(t, dir, "ackproxy pause billing --configmap default/ackproxy-rules --wait --force --timeout 2m 2>&1"))
	check(t, c.Produce(t.Context(), "orders", partitions, perPartition))
	t.Log(script(t, dir, `ackproxy resume billing --configmap default/ackproxy-rules --timeout 2m 2>&1
		kubectl rollout restart deployment/billing`))
	wantSidecars(t, dir, "ackproxy ackproxy")
	newPods := openConsumerLogs(t, logs)
	testkit.Within(t, 6*time.Minute, "a lag of 0", func() bool {
		lag, err := c.ShareLag(t.Context(), "billing", "orders", partitions)
		return err == nil && lag == 0
	})

	done := map[client.Record]bool{}
	before, after := countJobs(t, oldPods, done), countJobs(t, newPods, done)
	t.Logf("%d records: the old pods have done %d jobs, and the new pods %d", len(done), before, after)
	if records := partitions * perPartition; len(done) != records || before+after != records || after < records/2 {
		t.Errorf("want each of %d records once, and most of them in the new pods", records)
	}
}

// openConsumerLogs opens the logs of the present pods of billing, because the kubelet deletes them with their pods.
func openConsumerLogs(t *testing.T, logs string) (files []*os.File) {
	for uid := range strings.FieldsSeq(run(t, "", "kubectl", "get", "pods", "-l", "app=billing", "-o", "jsonpath={.items[*].metadata.uid}")) {
		paths, _ := filepath.Glob(filepath.Join(logs, "*_"+uid, "consumer", "*.log"))
		for _, path := range paths {
			file, err := os.Open(path)
			check(t, err)
			t.Cleanup(func() { file.Close() })
			files = append(files, file)
		}
	}
	return files
}

// countJobs returns how many jobs some consumers say that they have done, and adds their records to done.
func countJobs(t *testing.T, logs []*os.File, done map[client.Record]bool) (jobs int) {
	for _, file := range logs {
		text, err := io.ReadAll(file)
		check(t, err)
		for line := range strings.Lines(string(text)) {
			_, line, _ = strings.Cut(line, " F ")
			var e client.Event
			if json.Unmarshal([]byte(line), &e) == nil && e.Event == "ack" && e.Type == "accept" {
				done[client.Record{Partition: e.Partition, Offset: e.Offset}] = true
				jobs++
			}
		}
	}
	return jobs
}
