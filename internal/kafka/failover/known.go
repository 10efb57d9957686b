package failover

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// MetadataTTL is for how long a response to Metadata shows that an address belongs to its cluster. By default, a
// cluster itself needs about as long to miss a broker.
const MetadataTTL = 10 * time.Second

// Cluster is the cluster id and the brokers in a Metadata response.
type Cluster struct {
	ID      string
	Brokers []string // where they are dialled
}

// clusters has a Cluster for each list of bootstrap addresses. It belongs to the process, because clients are made late
// and made again: one that begins after its bootstrap broker has died can only learn from the others.
var clusters sync.Map

func bootstrapKey(bootstrap []string) string {
	return strings.ToLower(strings.Join(slices.Sorted(slices.Values(bootstrap)), ","))
}

// Remember records where some bootstrap addresses have led.
func Remember(bootstrap []string, c Cluster) { clusters.Store(bootstrapKey(bootstrap), c) }

// Known returns what was last remembered. An address may belong to another cluster by now, so the caller must compare
// the id.
func Known(bootstrap []string) Cluster {
	found, _ := clusters.Load(bootstrapKey(bootstrap))
	c, _ := found.(Cluster)
	return c
}
