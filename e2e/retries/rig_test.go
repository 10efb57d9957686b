//go:build linux && frameworks

package retries

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

type rig struct {
	testing.TB
	cluster *kafka.Cluster
	program string
	dir     string
}

func newRig(t testing.TB, o kafka.Options) *rig {
	r := &rig{TB: t, dir: t.TempDir()}
	var err error
	r.program, err = gateway.PlainProgram()
	r.must(err)

	o.Version = kafka.Versions[0]
	r.cluster, err = kafka.Boot(t.Context(), o)
	r.must(err)
	t.Cleanup(func() { _ = r.cluster.Close() })
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) writeFile(name, text string) (path string) {
	path = filepath.Join(r.dir, name)
	r.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// process has its output in a file.
type process struct {
	*kafka.Process
	log string
}

func (r *rig) start(name, program string, args ...string) process {
	log, err := os.Create(filepath.Join(r.dir, name+".log"))
	r.must(err)
	started, err := kafka.Start(program, args, kafka.ProcessOptions{Output: log})
	r.must(err)

	r.Cleanup(func() {
		_ = started.Kill() // it may have been killed before
		_ = log.Close()
		if r.Failed() {
			r.Logf("%s:\n%s", name, kafka.Tail(log.Name(), 15))
		}
	})
	return process{Process: started, log: log.Name()}
}

func (p process) output() string {
	text, _ := os.ReadFile(p.log) // start has created it
	return string(text)
}
