//go:build k8s

package node

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var rollouts = flag.Int("rollouts", 10, "number of rollouts in TestNode, which deletes three times as many pods")

// consumers are two Deployments of the same share consumer: one with the label, and one without. GROUP and LABEL differ.
const consumers = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: GROUP}
spec:
  replicas: 2
  selector: {matchLabels: {app: GROUP}}
  template:
    metadata: {labels: {app: GROUP, LABEL}}
    spec:
      containers:
        - name: consumer
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, work, -group, GROUP, -mode, explicit, -work, "5", -max-poll, "20"]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "BROKER"}]
`

const producer = `
apiVersion: v1
kind: Pod
metadata: {name: producer}
spec:
  containers: [{name: producer, image: "registry.example.com/client:1", args: [-bootstrap, "BROKER", -topic, work, -mode, produce, -interval, 50ms]}]
`

// life compares a labelled Deployment with one that has no label, on a real broker: pods are deleted and rolled out under load. With the sidecar, no
// acknowledgement may be lost. Then a sidecar is killed, and has to come back.
func life(t *testing.T, logs string) {
	c, err := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Host: nodeIP, Patience: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if _, err := c.CreateTopic(t.Context(), "work", 4); err != nil {
		t.Fatal(err)
	}
	kept := keep(t, logs)
	apply := func(manifest string) {
		run(t, strings.ReplaceAll(manifest, "BROKER", c.Nodes[0].Relayed()), "kubectl", "apply", "-f", "-")
	}
	groups := []string{"labelled", "bare"}
	for group, label := range map[string]string{"labelled": `ackproxy.io/inject: "true"`, "bare": "other: label"} {
		if err := c.ShareGroup(t.Context(), group, map[string]string{"share.auto.offset.reset": "earliest"}); err != nil {
			t.Fatal(err)
		}
		apply(strings.NewReplacer("GROUP", group, "LABEL", label).Replace(consumers))
	}
	apply(producer)
	ready := func() {
		for _, group := range groups {
			run(t, "", "kubectl", "rollout", "status", "--timeout", "120s", "deployment/"+group)
		}
	}
	ready()
	deletions := 3 * *rollouts
	for range deletions {
		for _, group := range groups {
			pod := run(t, "", "kubectl", "get", "pod", "-l", "app="+group, "--sort-by", "{.metadata.creationTimestamp}", "-o", "jsonpath={.items[0].metadata.name}")
			run(t, "", "kubectl", "delete", "pod", pod, "--timeout", "60s")
		}
		ready()
	}
	for range *rollouts {
		run(t, "", "kubectl", "rollout", "restart", "deployment/labelled", "deployment/bare")
		ready()
	}
	run(t, "", "kubectl", "delete", "pod/producer", "--timeout", "60s")
	for _, group := range groups {
		awaitNoLag(t, c, group)
	}
	with, without := read(t, kept, "labelled"), read(t, kept, "bare")
	t.Logf("%d deletions and %d rollouts of each Deployment; with the sidecar: %+v; without: %+v", deletions, *rollouts, with, without)
	if with.Records == 0 || with.Failed > 0 || with.Lost > 0 {
		t.Errorf("with the sidecar, acknowledgements were lost: %+v", with)
	}
	killed(t)
}

// awaitNoLag waits for the group's backlog. The slower the machine, the longer the pods take to start, and the larger it is.
func awaitNoLag(t *testing.T, c *kafka.Cluster, group string) {
	t.Helper()
	testkit.Within(t, 5*time.Minute, "no lag of "+group, func() bool {
		time.Sleep(time.Second)
		lag, err := c.ShareLag(t.Context(), group, "work", 4)
		return err == nil && lag == 0
	})
}

// keep links all logs of the consumers into a folder: kubelet deletes those of a pod with the pod.
func keep(t *testing.T, logs string) string {
	kept := t.TempDir()
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			files, _ := filepath.Glob(filepath.Join(logs, "default_*", "consumer", "*.log"))
			for _, file := range files {
				_ = os.Link(file, filepath.Join(kept, strings.ReplaceAll(strings.TrimPrefix(file, logs+"/"), "/", "_"))) // most are there already
			}
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	t.Cleanup(func() { close(stop); <-done })
	return kept
}

// tally counts what the consumers of a group have seen. They accept every record.
type tally struct {
	Pods, Records int
	Redelivered   int // deliveries after the first one of a record; a consumer that ends gives back what it has not worked on
	Failed        int // acknowledgements that the consumer was told have failed
	Lost          int // records that came again after they were accepted
}

// read counts what the consumers of a group have printed.
func read(t *testing.T, kept, group string) (sum tally) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(kept, "default_"+group+"-*"))
	if err != nil {
		t.Fatal(err)
	}
	accepted := map[string]int{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sum.Pods++
		for line := range strings.Lines(string(text)) {
			_, line, _ := strings.Cut(line, " F ")
			var e client.Event
			if json.Unmarshal([]byte(line), &e) != nil {
				continue // a log line of the program
			}
			if e.Event == "ack" {
				accepted[fmt.Sprint(e.Partition, "/", e.Offset)]++
				if e.DeliveryCount > 1 {
					sum.Redelivered++
				}
			}
			if e.Event == "result" && e.Error != nil {
				sum.Failed += len(e.Offsets)
			}
		}
	}
	sum.Records = len(accepted)
	for _, times := range accepted {
		sum.Lost += times - 1
	}
	return sum
}

// killed kills the sidecar of a pod. kubelet starts it again.
func killed(t *testing.T) {
	t.Helper()
	of := func(path string) string {
		return run(t, "", "kubectl", "get", "pod", "-l", "app=labelled", "-o", "jsonpath={.items[0]."+path+"}")
	}
	id := strings.TrimPrefix(of("status.initContainerStatuses[0].containerID"), "containerd://")
	procs, err := filepath.Glob("/proc/[0-9]*/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, proc := range procs {
		if text, _ := os.ReadFile(proc); strings.Contains(string(text), id) {
			found = true
			run(t, "", "kill", "-9", filepath.Base(filepath.Dir(proc)))
		}
	}
	if !found {
		t.Fatal("the sidecar has no process")
	}
	testkit.Within(t, 2*time.Minute, "the sidecar is back", func() bool {
		return of("status.initContainerStatuses[0].restartCount") == "1" && of("status.initContainerStatuses[0].ready") == "true"
	})
}
