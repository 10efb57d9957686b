package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// DLQCluster is an element of the response to GET /dlq-clusters: a cluster to which a proxy writes dead letters. A
// proxy without a dlq policy names its upstream, where other tools may write some.
type DLQCluster struct {
	Policy  string  `json:"policy,omitempty"`
	Cluster string  `json:"cluster,omitempty"` // empty: the policy's main cluster
	Brokers Brokers `json:"brokers"`
	Source  Brokers `json:"source"` // the cluster of the records

	Prefix    string   `json:"prefix"` // see dlqname.Scheme
	Templates []string `json:"templates"`
	Spooled   int      `json:"spooled,omitempty"` // dead letters in the policy's spool, for all its clusters

	// Routing has the policy's settings that say where failed jobs are retried. It is nil without retries.
	Routing json.RawMessage `json:"routing,omitempty"`

	Paused []pattern.Pattern `json:"paused,omitempty"` // the groups whose members the proxy gives no records
}

// Brokers says how a proxy reaches a cluster. It has no credentials, and names no file.
type Brokers struct {
	Addresses      []string `json:"addresses"`
	UsesTLS        bool     `json:"tls,omitempty"`
	HasCredentials bool     `json:"credentials,omitempty"`
}

// QueryDLQClusters queries the admin port that has this base URL. It follows no redirect.
func QueryDLQClusters(ctx context.Context, baseURL string) (clusters []DLQCluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, adminTransport.ResponseHeaderTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL+"/dlq-clusters", nil)
	if err != nil {
		return nil, err
	}
	resp, err := adminTransport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %d, as from ackproxy live or an older proxy", resp.StatusCode)
	}
	if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&clusters) != nil || len(clusters) == 0 {
		return nil, errors.New("the response is not from ackproxy")
	}
	return clusters, nil
}
