package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

func noError(t testing.TB, errs ...error) {
	if t.Helper(); errors.Join(errs...) != nil {
		t.Fatal(errors.Join(errs...))
	}
}

// fleetCommand runs ackproxy to its end.
func fleetCommand(t testing.TB, args ...string) (out, said string, state *os.ProcessState) {
	program, err := gateway.Program()
	noError(t, err)
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return stdout.String(), stderr.String(), cmd.ProcessState
}

// fleetPage starts "ackproxy live".
func fleetPage(t testing.TB, from string, env ...string) (p *kafka.Process, admin string, metric func(string) float64) {
	program, err := gateway.Program()
	admin = testkit.UnusedAddress(t)
	p, err2 := kafka.Start(program, []string{"live", from, "--admin", admin}, kafka.ProcessOptions{Output: t.Output(), Env: env})
	noError(t, err, err2)
	t.Cleanup(func() { noError(t, p.Stop(time.Minute)) })
	return p, admin, func(name string) float64 {
		sums, _ := gateway.Sums(t.Context(), admin)
		return sums[name]
	}
}

// steadyTraffic creates a topic and produces 100 records a second. stop returns their number.
func steadyTraffic(t *testing.T, c *kafka.Cluster, partitions int32) (stop func() int64) {
	_, err := c.CreateTopic(t.Context(), t.Name(), partitions)
	producer, err2 := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	noError(t, err, err2)
	ctx, cancel := context.WithCancel(t.Context())
	total := make(chan int64)
	go func() {
		n := int64(0)
		for begun := time.Now(); kafka.Sleep(ctx, time.Until(begun.Add(time.Duration(n)*10*time.Millisecond))) == nil; n++ {
			producer.Produce(t.Context(), &kgo.Record{Topic: t.Name(), Key: fmt.Append(nil, "order-", n), Value: []byte("x")}, nil)
		}
		producer.Flush(t.Context())
		producer.Close()
		total <- n
	}()
	stop = sync.OnceValue(func() int64 { cancel(); return <-total })
	t.Cleanup(func() { stop() })
	return stop
}

func awaitSettled(t *testing.T, c *kafka.Cluster, group string) {
	testkit.Within(t, 3*time.Minute, "the broker to have settled all records of "+group, func() bool {
		lag, err := c.ShareLag(t.Context(), group, t.Name(), 1)
		return err == nil && lag == 0
	})
}

func awaitProgress(t *testing.T, records int, members ...*client.Client) {
	var before []int
	for _, m := range members {
		before = append(before, m.Settled())
	}
	for i, m := range members {
		testkit.Within(t, 3*time.Minute, m.ID+" to settle records", func() bool { return m.Settled() >= before[i]+records })
	}
}

// lastAcks returns what the members did with the last delivery of each offset.
func lastAcks(members ...*client.Client) map[int64]client.Event {
	last := map[int64]client.Event{}
	for _, m := range members {
		for _, e := range m.Events() {
			if e.Event == "ack" && e.DeliveryCount >= last[e.Offset].DeliveryCount {
				last[e.Offset] = e
			}
		}
	}
	return last
}

// skewedProgram builds an ackproxy that adds $E2E_SKEW to every time in its log. libfaketime cannot reach a Go program.
func skewedProgram(t *testing.T) string {
	root, err := testenv.Root()
	noError(t, err)
	d, pkg := dir(t), filepath.Join(root, "policy", "audit", "internal", "line")
	texts := map[string]string{"skew.go": "package line\nimport (\"os\"; \"time\")\nvar skew, _ = time.ParseDuration(os.Getenv(\"E2E_SKEW\"))\n"}
	for name, before := range map[string]string{"json.go": "\tif second := t.Unix();", "id.go": "\tg.ms = max("} {
		text, err := os.ReadFile(filepath.Join(pkg, name))
		if noError(t, err); !strings.Contains(string(text), before) {
			t.Fatalf("%s no longer has %q", name, before)
		}
		texts[name] = strings.Replace(string(text), before, "\tt = t.Add(skew)\n"+before, 1)
	}
	replace := map[string]string{}
	for name, text := range texts {
		replace[filepath.Join(pkg, name)] = filepath.Join(d, name)
		noError(t, os.WriteFile(filepath.Join(d, name), []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	noError(t, err, os.WriteFile(d+"/overlay.json", overlay, 0o600))
	if out, err := testenv.Go(t, "build", "-overlay", d+"/overlay.json", "-o", d+"/ackproxy", "github.com/ackproxy/ackproxy/cmd/ackproxy").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return d + "/ackproxy"
}

// TestFleetPodDies: three sidecars with different clocks serve one partition, and one dies with its disk.
func TestFleetPodDies(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka for a reader of the log")
	c := sharedCluster(t, oneBroker)
	program, g, auditTopic := skewedProgram(t), group(t, c, "g", nil), t.Name()+".audit"
	from := "--from=kafka://" + c.Bootstrap() + "/" + auditTopic
	_, admin, metric := fleetPage(t, from)
	var pods []*gateway.Gateway
	var members []*client.Client
	for i, skew := range []string{"2s", "0s", "-2s"} {
		pods = append(pods, proxy(t, c, gateway.Options{Program: program, Args: []string{"--audit", "kafka:" + auditTopic},
			Env: []string{"E2E_SKEW=" + skew, fmt.Sprint("ACKPROXY_AUDIT_INSTANCE=pod-", i)}}))
	}
	stop := steadyTraffic(t, c, 1)
	for i, kind := range client.Kinds {
		members = append(members, start(t, client.Spec{Kind: kind, Bootstrap: pods[i].Bootstrap(), Topic: t.Name(), Group: g, ID: string(kind), Mode: client.Explicit, Rejects: 15, Poison: 23}))
	}
	testkit.Within(t, time.Minute, "heartbeats", func() bool { return metric(`ackproxy_fleet_proxies{state="alive"}`) == 3 })
	awaitProgress(t, number(t, "E2E_FLEET_RECORDS", 180)/6, members...)
	killed := time.Now()
	noError(t, pods[2].Kill(), members[2].Kill(), os.RemoveAll(pods[2].Dir+"/state"), os.Remove(pods[2].Audit))
	awaitProgress(t, number(t, "E2E_FLEET_RECORDS", 180)/6, members[:2]...)
	records := stop()
	awaitSettled(t, c, g)
	noError(t, members[0].Stop(), members[1].Stop(), pods[0].Stop(), pods[1].Stop())
	testkit.Within(t, time.Minute, "the page to miss the pod", func() bool { return metric(`ackproxy_fleet_proxies{state="silent"}`) == 1 })
	testkit.Within(t, time.Minute, "explain to miss the pod", func() bool {
		_, said, _ := fleetCommand(t, "explain", "another-topic/0/0", "--group", g, from)
		return strings.Contains(said, "stopped logging")
	})
	if out, _, _ := fleetCommand(t, "explain", t.Name()+"/0/1", "--admin", admin); out == "" && records < 1000 {
		t.Error("/events of the page lacks the record")
	}

	if out, said, _ := fleetCommand(t, "explain", t.Name(), "--key", fmt.Sprint("order-", records-1), from); !strings.Contains(out, fmt.Sprintf("\n%s/0/%d in group", t.Name(), records-1)) {
		t.Error("explain --key:", out, said)
	}

	truth, victim := lastAcks(members...), lastAcks(members[2])
	asked, unknown, oldest, all := 0, 0, time.Duration(0), os.Getenv("E2E_FLEET_RECORDS") != ""
	answers := make([]*[2]string, records) // what explain has printed and said; nil: not asked
	var explaining sync.WaitGroup
	slots := make(chan struct{}, 16) // explain mostly waits
	for offset := range records {
		if !all && truth[offset].At.Sub(killed).Abs() > 300*time.Millisecond && offset%29 != 0 {
			continue
		}
		slots <- struct{}{}
		explaining.Go(func() {
			defer func() { <-slots }()
			out, said, _ := fleetCommand(t, "explain", fmt.Sprint(t.Name(), "/0/", offset), from, "-o", "json")
			answers[offset] = &[2]string{out, said}
		})
	}
	explaining.Wait()
	for offset := range records {
		if answers[offset] == nil {
			continue
		}
		last, out, said := truth[offset], answers[offset][0], answers[offset][1]
		var got struct {
			State string
			Lacks json.RawMessage
		}
		json.Unmarshal([]byte(out), &got) // empty if nothing is known
		if asked++; got.State == map[string]string{"accept": "accepted", "reject": "rejected", "release": "archived"}[last.Type] {
			continue
		}
		_, silent, _ := strings.Cut(said, "stopped logging")
		unknown, oldest = unknown+1, max(oldest, killed.Sub(last.At))
		diedUnseen := last.Type == "release" && last.DeliveryCount == 4 // the last delivery did not reach the member
		if got.State != "unknown" && got.State != "no_delivery" && out != "" || !strings.Contains(string(got.Lacks)+silent, "pod-2") || victim[offset].At != last.At && !diedUnseen || oldest > 10*time.Second {
			t.Errorf("offset %d: delivery %d ended with %s, %v before the kill, but explain says %q %s %s", offset, last.DeliveryCount, last.Type, killed.Sub(last.At), got.State, got.Lacks, said)
		}
	}
	t.Logf("records=%d asked=%d right=%d unknown=%d, at most %v before the kill", records, asked, asked-unknown, unknown, oldest)
	if out, said, state := fleetCommand(t, "audit", "verify", from); !state.Success() {
		t.Error(out, said)
	}
}
