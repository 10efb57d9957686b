//go:build k8s

// Package node runs real pods, with kubelet, containerd and runc, and an application beside the sidecar: make k8s-pods.
// The tests build the images from static programs. They run as root, in their own network and mount namespaces.
package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const (
	root   = "../../.."
	nodeIP = "10.99.1.1"
	chart  = root + "/helm/ackproxy-inject"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run returns the standard output of a command.
func run(t *testing.T, stdin, name string, args ...string) string {
	t.Helper()
	testenv.Track(t)
	cmd := exec.Command(name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			out = append(out, exit.Stderr...)
		}
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// node starts a cluster with one real node and returns the folder with the logs of its pods.
func node(t *testing.T) string {
	t.Helper()
	check(t, errors.Join(kafka.Need("containerd", "containerd"), kafka.Need("runc", "runc"), kafka.Need("/usr/lib/cni/bridge", "containernetworking-plugins"), kafka.Need("jq", "jq")))
	run(t, "", "sh", "-c", "ip link set lo up && ip link add node0 type bridge && ip addr add "+nodeIP+"/24 dev node0 && ip link set node0 up")
	serveDNS(t)
	t.Setenv("CLUSTER_NODES", "0")
	t.Setenv("CLUSTER_PORT", "6500") // below the ephemeral ports, which the API server's connections to etcd take
	t.Cleanup(func() { run(t, "", "../cluster/down.sh", "--delete") })
	t.Setenv("KUBECONFIG", strings.TrimSpace(run(t, "", "../cluster/up.sh")))
	bin := strings.TrimSpace(run(t, "", "../cluster/path.sh"))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))

	dir := t.TempDir()
	images(t, dir)
	cmd := exec.Command("./node.sh")
	cmd.Env = append(os.Environ(), "BIN="+bin, "DIR="+dir, "NODE_IP="+nodeIP)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	log, err := os.Create(filepath.Join(dir, "node.log"))
	if err == nil {
		cmd.Stdout, cmd.Stderr = log, log
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logPods(t, dir)
		}
		run(t, "", "kubectl", "delete", "deployment,job,pod", "--all", "--all-namespaces", "--timeout", "120s")
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		cmd.Wait() // always an error: the signal ended it
		if t.Failed() {
			text, _ := os.ReadFile(filepath.Join(dir, "node.log"))
			t.Logf("%s", text)
		}
	})
	run(t, "", "kubectl", "wait", "--for", "create", "--timeout", "5m", "node/real") // the images are imported first
	run(t, "", "kubectl", "wait", "--for", "condition=Ready", "--timeout", "120s", "node/real")
	return filepath.Join(dir, "logs")
}

// logPods logs why pods may not run. The clean-up deletes all of that.
func logPods(t *testing.T, dir string) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `kubectl get nodes,pods --all-namespaces -o wide
		kubectl events --all-namespaces --types Warning
		tail -n 20 kubelet.log containerd.log logs/*/*/*.log`)
	cmd.Dir = dir
	out, _ := cmd.CombinedOutput() // tail fails if no container has started
	t.Logf("%s", out)
}

// images builds the images that the pods use.
func images(t *testing.T, dir string) {
	t.Helper()
	for _, image := range []struct{ name, source, entry string }{
		{"localhost/pause:1", "./app", "pause"},
		{"registry.example.com/broker:1", "./app", "broker"},
		{"registry.example.com/client:1", "../../clients/kgo", ""},
		{"registry.example.com/ackproxy:0.17.0", root + "/cmd/ackproxy", ""},
		{"registry.example.com/ackproxy:previous", root + "/cmd/ackproxy", ""}, // for an upgrade
	} {
		program := filepath.Join(dir, filepath.Base(image.source))
		run(t, "", "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", program, image.source)
		inside := "/" + filepath.Base(program)
		run(t, "", "python3", append(append([]string{"image.py", image.name, filepath.Join(dir, filepath.Base(image.name)+".tar"), inside},
			strings.Fields(image.entry)...), "--", program+"="+inside)...)
	}
	if size := len(run(t, "", "gzip", "-1", "-c", filepath.Join(dir, "ackproxy:0.17.0.tar"))); size > 30e6 {
		t.Errorf("the download of the image has to stay below 30 MB: %d bytes", size)
	}
}

// withoutEnvelopes returns the log of a container with its audit events in the original format.
func withoutEnvelopes(log string) string {
	lines := strings.Split(log, "\n")
	for i, line := range lines {
		if at := strings.Index(line, envelope.Start); at >= 0 {
			lines[i] = line[:at] + string(envelope.Original([]byte(line[at:])))
		}
	}
	return strings.Join(lines, "\n")
}

// audited reports whether the sidecar of a pod has audited an accepted record. pod is the beginning of the pod's name.
func audited(logs, pod string) bool {
	files, _ := filepath.Glob(filepath.Join(logs, "default_"+pod+"*", "ackproxy", "*.log"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.SplitSeq(withoutEnvelopes(string(text)), "\n") {
			_, line, _ = strings.Cut(line, " F ")
			var event struct {
				Type    string
				Verdict struct{ State string }
			}
			if json.Unmarshal([]byte(line), &event) == nil && event.Type == "share.ack" && event.Verdict.State == "accepted" {
				return true
			}
		}
	}
	return false
}

// The applications know nothing of ackproxy. BROKER and SECURE stand for the addresses of pods.
const manifests = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing, ackproxy.io/inject: "true"}}
    spec:
      containers:
        - name: billing
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, billing, -mode, explicit]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "BROKER:9092"}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: file}
spec:
  selector: {matchLabels: {app: file}}
  template:
    metadata:
      labels: {app: file, ackproxy.io/inject: "true"}
      annotations: {ackproxy.io/hosts: "true", ackproxy.io/upstream: "kafka:9092", ackproxy.io/sidecar-hosts: "BROKER kafka"}
    spec:
      containers:
        - name: file
          image: registry.example.com/client:1
          args: [-bootstrap, "kafka:9092", -topic, orders, -group, file, -mode, explicit]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns}
spec:
  selector: {matchLabels: {app: dns}}
  template:
    metadata:
      labels: {app: dns, ackproxy.io/inject: "true"}
      annotations: {ackproxy.io/hosts: "true", ackproxy.io/upstream: "kafka:9092"}
    spec:
      dnsPolicy: None
      dnsConfig: {nameservers: [NODE]}
      containers:
        - name: dns
          image: registry.example.com/client:1
          args: [-bootstrap, "kafka:9092", -topic, orders, -group, dns, -mode, explicit]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: secure}
spec:
  selector: {matchLabels: {app: secure}}
  template:
    metadata:
      labels: {app: secure, ackproxy.io/inject: "true"}
      annotations: {ackproxy.io/ca: secret/kafka-ca, set.ackproxy.io/upstream.tls.server_name: kafka}
    spec:
      containers:
        - name: secure
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, secure, -mode, explicit]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "SECURE:9092"}]
        - name: shop
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -mode, produce, -interval, 100ms]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "SECURE:9092"}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: three}
spec:
  selector: {matchLabels: {app: three}}
  template:
    metadata: {labels: {app: three, ackproxy.io/inject: "true"}}
    spec:
      containers:
        - &consumer
          name: one
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, three, -mode, explicit]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, valueFrom: {secretKeyRef: {name: settings, key: KAFKA_BOOTSTRAP_SERVERS}}}]
        - {<<: *consumer, name: two}
        - {name: idle, image: "localhost/pause:1"}
---
apiVersion: v1
kind: Pod
metadata: {name: shop}
spec:
  containers: [{name: shop, image: "registry.example.com/client:1", args: [-bootstrap, "BROKER:9092", -topic, orders, -mode, produce, -interval, 100ms]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    metadata: {labels: {ackproxy.io/inject: "true"}}
    spec:
      restartPolicy: Never
      containers:
        - name: once
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, once, -mode, explicit, -count, "20"]
          envFrom: [{configMapRef: {name: settings}}]
`

// broker starts a broker and returns its address. If there is a Secret for it, the broker gets its files.
func broker(t *testing.T, name string) string {
	t.Helper()
	run(t, strings.ReplaceAll(`
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  containers:
    - name: broker
      image: registry.example.com/broker:1
      env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
      readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 1}
      volumeMounts: [{name: tls, mountPath: /tls}]
  volumes: [{name: tls, secret: {secretName: NAME, optional: true}}]
`, "NAME", name), "kubectl", "apply", "-f", "-")
	run(t, "", "kubectl", "wait", "--for", "condition=Ready", "--timeout", "120s", "pod/"+name)
	return run(t, "", "kubectl", "get", "pod", name, "-o", "jsonpath={.status.podIP}")
}

// addresses has IPv4 addresses by the name in a DNS question. Other names have the address of the node.
var addresses sync.Map

// serveDNS starts a DNS server on the node. Every name has one IPv4 address, and no other records.
func serveDNS(t *testing.T) {
	t.Helper()
	server, err := net.ListenPacket("udp", nodeIP+":53")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	go func() {
		query := make([]byte, 512)
		for {
			n, from, err := server.ReadFrom(query)
			if err != nil {
				return // the test has ended
			}
			name := bytes.IndexByte(query[12:n], 0)
			if name < 0 || 12+name+5 > n {
				continue
			}
			question := query[12 : 12+name+5]
			found := question[name+2] == 1 // type A
			answer := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
			if found {
				ip, _ := addresses.LoadOrStore(string(question[:name]), nodeIP)
				address := netip.MustParseAddr(ip.(string)).As4()
				answer[7] = 1
				answer = append(append(answer, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4), address[:]...)
			}
			_, _ = server.WriteTo(answer, from)
		}
	}()
}

// secrets creates a Secret with a broker's certificate, and one with the CA that signed it.
func secrets(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	ca := certgen.NewCA("test")
	pair := ca.Server([]string{"kafka"})
	for name, text := range map[string][]byte{"ca.crt": ca.Cert, "tls.crt": pair.Cert, "tls.key": pair.Key} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "", "kubectl", "create", "secret", "generic", "kafka-ca", "--from-file", dir+"/ca.crt")
	run(t, "", "kubectl", "create", "secret", "tls", "secure-broker", "--cert", dir+"/tls.crt", "--key", dir+"/tls.key")
}

// TestDownloads fetches Kafka and its tools, which the other tests cannot do from their own network.
func TestDownloads(t *testing.T) {
	_, err := kafka.Jars(t.Context(), kafka.Versions[0])
	check(t, errors.Join(err, kafka.InstallTools(t.Context(), t.TempDir())))
}

// TestNode runs all tests on one node.
func TestNode(t *testing.T) {
	logs := node(t)
	t.Run("recipe", recipe)
	run(t, "", "helm", "install", "inject", chart, "--namespace", "ackproxy", "--create-namespace", "--set", "image.repository=registry.example.com/ackproxy")
	t.Run("pods", func(t *testing.T) { pods(t, logs) })
	t.Run("life", func(t *testing.T) { life(t, logs) })
}

// pods: the label alone is enough to audit the share consumers of an application. Kafka's address can be in a value, a
// ConfigMap, a Secret or a file. The application can use plaintext while the broker uses TLS. A Job completes.
func pods(t *testing.T, logs string) {
	secrets(t)
	ip, secure := broker(t, "broker"), broker(t, "secure-broker")
	addresses.Store("\x05kafka", ip)
	for _, kind := range []string{"configmap", "secret generic"} {
		run(t, "", "kubectl", append(append([]string{"create"}, strings.Fields(kind)...), "settings", "--from-literal", "KAFKA_BOOTSTRAP_SERVERS="+ip+":9092")...)
	}
	testkit.Within(t, 2*time.Minute, "the policy", func() bool {
		cmd := exec.Command("kubectl", "create", "--dry-run=server", "-f", "-")
		cmd.Stdin = strings.NewReader(`{apiVersion: v1, kind: Pod, metadata: {name: p, labels: {ackproxy.io/inject: "true"}}, spec: {containers: [{name: a, image: a}]}}`)
		out, _ := cmd.CombinedOutput()
		return strings.Contains(string(out), "the address of Kafka is missing")
	})
	run(t, strings.NewReplacer("BROKER", ip, "SECURE", secure, "NODE", nodeIP).Replace(manifests), "kubectl", "apply", "-f", "-")
	for _, name := range []string{"billing", "file", "dns", "secure", "three"} {
		testkit.Within(t, 2*time.Minute, "an audited record of "+name, func() bool { return audited(logs, name+"-") })
	}
	run(t, "", "kubectl", "wait", "--for", "condition=Complete", "--timeout", "120s", "job/once")
	if !audited(logs, "once-") {
		t.Error("the job was not audited")
	}
}
