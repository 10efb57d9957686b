package topology

import (
	"testing"
	"time"
)

const bootstrapAddr, brokerAddr = "bootstrap.example:9092", "kafka.example:9092"

var oneBroker = map[int32]string{1: brokerAddr}

// withOneBroker returns a topology that has learnt oneBroker from the cluster "ours". It dials nothing.
func withOneBroker(t *testing.T) opened {
	t.Helper()
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", Upstream: []string{bootstrapAddr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.stop)

	s.nodes.reconcileCluster("ours", oneBroker, bootstrapAddr, time.Now())
	s.learnAndMapAddress(1, "kafka.example", 9092)
	return s
}

func TestAddressReturnsFromAnotherCluster(t *testing.T) {
	t.Parallel()
	nodes := withOneBroker(t).nodes
	for _, cluster := range []string{"other", "ours"} {
		nodes.reconcileCluster(cluster, oneBroker, brokerAddr, time.Now())
		if got, want := nodes.isOfOtherCluster(brokerAddr), cluster == "other"; got != want {
			t.Errorf("after a response of cluster %q: isOfOtherCluster() = %v, want %v", cluster, got, want)
		}
	}
}

func TestNewClusterMayReuseAnAddress(t *testing.T) {
	t.Parallel()
	nodes := withOneBroker(t).nodes
	nodes.reconcileCluster("new", oneBroker, bootstrapAddr, time.Now())
	nodes.learnAddress(1, brokerAddr)
	if got, _ := nodes.dialAddr(1); got != brokerAddr {
		t.Errorf("address: got %q, want %q", got, brokerAddr)
	}
}

func TestInvalidatedAddressIsCheckedAgain(t *testing.T) {
	t.Parallel()
	s := withOneBroker(t)
	s.nodes.recordListedBrokers(oneBroker, time.Now().Add(time.Hour)) // does not expire, however busy the machine is
	before := s.NeedsClusterCheck(s.Route(1), brokerAddr)
	s.InvalidateAddress(brokerAddr)
	if after := s.NeedsClusterCheck(s.Route(1), brokerAddr); before || !after {
		t.Errorf("NeedsClusterCheck() = %v before and %v after, want false and true", before, after)
	}
}

func TestAbsentBrokerLeavesNoEntry(t *testing.T) {
	t.Parallel()
	nodes := withOneBroker(t).nodes
	nodes.recordListedBrokers(nil, time.Now())
	nodes.recordListedBrokers(nil, time.Now().Add(2*absentBrokerRetention))

	nodes.mu.RLock()
	defer nodes.mu.RUnlock()
	if len(nodes.learnt) > 0 || len(nodes.absentSince) > 0 {
		t.Errorf("got the addresses %v and the absences %v, want none", nodes.learnt, nodes.absentSince)
	}
}
