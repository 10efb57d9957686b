//go:build k8s && playground

package node

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
)

// TestPlayground keeps the cluster running in the state in which the manual's recipe begins: make k8s-playground.
func TestPlayground(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node(t)
	s := setup{brokers: 1, sasl: os.Getenv("SASL") != ""}
	if os.Getenv("BROKERS") == "3" {
		s.brokers = 3
	}
	_, dir := s.start(t)
	if s.sasl {
		run(t, "", "helm", "install", "billing", dir+"/billing", "--wait")
		fmt.Println("Port 9093 requires SASL. The recipe's users are in ROLE.properties, and have their ACLs. Helm has installed billing from the chart ./billing.")
	}
	enter := fmt.Sprintf("#!/bin/bash\ncd %s\nexport KUBECONFIG=%s HELM_DATA_HOME=%s IMAGE=registry.example.com/ackproxy PATH='%s'\nexec nsenter --net=/proc/%d/ns/net \"${@:-bash}\"\n", dir, os.Getenv("KUBECONFIG"), os.Getenv("HELM_DATA_HOME"), os.Getenv("PATH"), os.Getpid())
	check(t, os.WriteFile(dir+"/enter", []byte(enter), 0o700))
	fmt.Printf(`The cluster is ready. For a shell with kubectl, helm (4), helm3, ackproxy and ca.crt, run: %s/enter [COMMAND…]
Pods reach Kafka at kafka.example.com:9093 with TLS. Pods and that shell reach it at %s:9092 without.
The images are registry.example.com/ackproxy:0.17.0, registry.example.com/client:1 (e2e/clients/kgo) and localhost/pause:1.
Give billing work with: kubectl run shop --image registry.example.com/client:1 -- -bootstrap %s:9092 -topic orders -mode produce -interval 1s
Stop it with Ctrl-C, or: kill %d
`, dir, nodeIP, nodeIP, os.Getpid())
	<-ctx.Done()
}
