package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// reportLoad is a kind of log for BenchmarkReport: 50 pods on 12 partitions, with batches of 20 records.
type reportLoad struct {
	name     string
	byPod    bool // the logs of the pods follow each other, as from kubectl logs
	troubled bool // of 20 batches, one outlasts its lock, one has a Reject without a dead letter, and one has a Release
}

// write writes about this many lines, and returns how many records they accept.
func (load reportLoad) write(to io.Writer, lines int) (accepted int64) {
	const pods, partitions, size = 50, 12, 20
	log := &logtest.Log{To: to}
	batches, passes := lines/2, 1
	if load.troubled {
		batches = lines * 20 / 46
	}
	if load.byPod {
		passes = pods
	}
	var members []logtest.Consumer
	for i := range pods {
		members = append(members, log.Member(fmt.Sprint("billing-7d9f8b6c5-", i)))
	}
	for pass := range passes {
		rng := rand.New(rand.NewPCG(1, 1))
		for i := range batches {
			pod, next, fate := rng.IntN(pods), rng.IntN(pods), rng.IntN(20)
			if !load.troubled {
				fate = -1
			}
			at, first := float64(i)/1000, int64(i/partitions*size)
			last := first + size - 1
			if !load.byPod || pod == pass {
				m := members[pod]
				m.Partition = i % partitions
				accepted += firstDelivery(m.Deliver(at, first, last, 1), fate)
			}
			if (fate == 0 || fate == 1) && (!load.byPod || next == pass) {
				if fate == 1 {
					last = first
				}
				m := members[next]
				m.Partition = i % partitions
				m.Deliver(at+10.0005, first, last, 2).Ack(at+10.1, "accept")
				accepted += last - first + 1
			}
		}
	}
	return accepted
}

func firstDelivery(d *logtest.Delivery, fate int) (accepted int64) {
	size := d.Last - d.First + 1
	switch fate {
	case 0:
		d.Expire()
		d.Ack(d.At+13, "accept", logtest.Refused)
		return 0
	case 1, 2:
		d.AckEach(d.At+0.1, func(offset int64) string {
			if offset > d.First {
				return "accept"
			}
			return []string{1: "release", 2: "reject"}[fate]
		})
		return size - 1
	}
	d.Ack(d.At+float64(d.First%997)/1000, "accept")
	return size
}

// BenchmarkReport measures the lines for each CPU second, and the peak memory, of a report on a pipe. The program gets one
// core.
func BenchmarkReport(b *testing.B) {
	program, err := gateway.PlainProgram()
	noError(b, err)
	for _, load := range []reportLoad{{name: "healthy"}, {name: "troubled", troubled: true}, {name: "troubled-by-pod", troubled: true, byPod: true}} {
		for _, lines := range []int{1e6, 1e7} {
			b.Run(fmt.Sprintf("%s/%dM", load.name, lines/1e6), func(b *testing.B) {
				for b.Loop() {
					measureReport(b, program, load, lines)
				}
			})
		}
	}
}

func measureReport(b *testing.B, program string, load reportLoad, lines int) {
	var out bytes.Buffer
	cmd := exec.Command(program, "report", "-o", "json", "-")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	cmd.Stdout = &out
	in, err := cmd.StdinPipe()
	noError(b, err)
	noError(b, cmd.Start())
	w := bufio.NewWriterSize(in, 1<<20)
	accepted := load.write(w, lines)
	noError(b, w.Flush(), in.Close(), cmd.Wait())

	var report struct {
		Lines    int64
		Topics   []struct{ Accepted, Refused, Repeated int64 }
		Findings []struct{ Kind, Text string }
	}
	noError(b, json.Unmarshal(out.Bytes(), &report))
	if report.Topics[0].Accepted != accepted || (len(report.Findings) > 0) != load.troubled {
		b.Fatalf("%d records were accepted: %+v", accepted, report)
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	b.ReportMetric(float64(report.Lines)/cpu.Seconds(), "lines/cpu-s")
	b.ReportMetric(100*cmd.ProcessState.SystemTime().Seconds()/cpu.Seconds(), "%-system")
	b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024, "MiB")
	if load.troubled { // each refused record came again
		b.ReportMetric(100*float64(report.Topics[0].Repeated)/float64(report.Topics[0].Refused), "%-of-repeats-found")
	}
}
