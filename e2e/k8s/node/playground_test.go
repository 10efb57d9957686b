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
	_, dir := beforeRecipe(t)
	enter := fmt.Sprintf("#!/bin/bash\ncd %s\nexport KUBECONFIG=%s PATH='%s'\nexec nsenter --net=/proc/%d/ns/net \"${@:-bash}\"\n", dir, os.Getenv("KUBECONFIG"), os.Getenv("PATH"), os.Getpid())
	check(t, os.WriteFile(dir+"/enter", []byte(enter), 0o700))
	fmt.Printf(`The cluster is ready. For a shell with kubectl, helm and ca.crt, run: %s/enter [COMMAND…]
Pods reach Kafka at kafka.example.com:9093 with TLS. Pods and that shell reach it at %s:9092 without.
The images are registry.example.com/ackproxy:0.6.0, registry.example.com/client:1 (e2e/clients/kgo) and localhost/pause:1.
Give billing work with: kubectl run shop --image registry.example.com/client:1 -- -bootstrap %s:9092 -topic orders -mode produce -interval 1s
Stop it with Ctrl-C, or: kill %d
`, dir, nodeIP, nodeIP, os.Getpid())
	<-ctx.Done()
}
