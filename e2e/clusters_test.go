package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// The shapes of clusters that several tests use. Their patience keeps a busy machine from looking like a failed broker.
var (
	oneBroker    = kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute}
	threeBrokers = kafka.Options{Version: kafka.Versions[0], Nodes: 3, Patience: time.Minute}
	// failingBrokers take over from each other within seconds.
	failingBrokers = kafka.Options{Version: kafka.Versions[0], Nodes: 3}
)

func TestMain(m *testing.M) {
	code := m.Run()
	if err := clusters.closeUnused(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// sharedCluster makes a test parallel, and returns the cluster of a shape. The test may use only topics, groups and
// permissions of its own.
func sharedCluster(t *testing.T, shape kafka.Options) *kafka.Cluster {
	t.Helper()
	testenv.Needs(t, "Kafka")
	// All parallel tests get here before the first of them goes on. So the count tells when a cluster has served its last.
	clusters.addUser(shape, 1)
	t.Cleanup(func() {
		clusters.addUser(shape, -1)
		noError(t, clusters.closeUnused())
	})
	t.Parallel()
	noError(t, clusters.closeUnused())
	return clusters.get(t, shape)
}

// exclusiveCluster returns the cluster of a shape to a test that is not parallel. Such a test may kill a broker, set a
// quota, or put a relay in front of the listener RELAYED, if it undoes that.
func exclusiveCluster(t *testing.T, shape kafka.Options) *kafka.Cluster {
	t.Helper()
	testenv.Needs(t, "Kafka")
	return clusters.get(t, shape)
}

var clusters = clusterPool{entries: map[kafka.Options]*pooledCluster{}}

// clusterPool starts one cluster for each shape, when the first test needs it.
type clusterPool struct {
	mu      sync.Mutex
	entries map[kafka.Options]*pooledCluster
}

type pooledCluster struct {
	users int // parallel tests that have not ended; guarded by the pool's lock

	boot    sync.Once
	cluster *kafka.Cluster
	err     error
}

func (p *clusterPool) addUser(shape kafka.Options, n int) *pooledCluster {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.entries[shape] == nil {
		p.entries[shape] = &pooledCluster{}
	}
	p.entries[shape].users += n
	return p.entries[shape]
}

// get returns a running cluster. If the test fails, it shows the cluster's logs.
func (p *clusterPool) get(t *testing.T, shape kafka.Options) *kafka.Cluster {
	t.Helper()
	entry := p.addUser(shape, 0)
	entry.boot.Do(func() {
		begun := time.Now()
		entry.cluster, entry.err = kafka.Boot(context.Background(), shape)
		t.Logf("booted in %v", time.Since(begun).Round(time.Millisecond))
	})
	noError(t, entry.err)
	t.Logf("Apache Kafka %s, %d node(s), cluster %s", shape.Version, shape.Nodes, entry.cluster.ID)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(entry.cluster.Logs(20))
		}
	})
	return entry.cluster
}

// closeUnused ends the clusters that no parallel test needs, because an idle broker still takes processor time.
func (p *clusterPool) closeUnused() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for shape, entry := range p.entries {
		if entry.users > 0 {
			continue
		}
		delete(p.entries, shape)
		if entry.cluster != nil {
			errs = append(errs, entry.cluster.Close())
		}
	}
	return errors.Join(errs...)
}
