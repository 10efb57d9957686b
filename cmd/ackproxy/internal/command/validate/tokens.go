package validate

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// tokenReport names the subject of OAuth tokens. ACLs need it, and many providers make up a UUID for it.
type tokenReport struct {
	Subject string   `json:"sub"`
	UsedBy  []string `json:"used_by"`
}

// namedCluster is one of ackproxy's own connections.
type namedCluster struct {
	name    string
	cluster kafkaclient.Cluster
}

func clustersOfProxy(c config.Config) (all []namedCluster) {
	upstream := c.Upstream.Client()
	all = append(all, namedCluster{name: "kafka_client", cluster: kafkaclient.Cluster{}.Resolve(upstream)})
	for _, p := range c.Policies {
		if p.Implementation() != "dlq" {
			continue
		}

		parsed := p.Settings().DLQ
		name := "policy " + p.Name
		all = append(all, namedCluster{name: name, cluster: kafkaclient.Cluster(parsed.Cluster)})
		if parsed.Source != nil {
			all = append(all, namedCluster{name: "the source of " + name, cluster: kafkaclient.Cluster(*parsed.Source)})
		}
		for _, key := range slices.Sorted(maps.Keys(parsed.Clusters)) {
			cluster := kafkaclient.Cluster(parsed.Clusters[key])
			all = append(all, namedCluster{name: "cluster " + key + " of " + name, cluster: cluster})
		}
	}

	for _, s := range c.AllSinks() {
		if s.Type == audit.Kafka {
			all = append(all, namedCluster{name: "audit sink " + s.String(), cluster: *s.Resolve(upstream).Cluster})
		}
	}
	return all
}

// clusters returns the connections of a reader. checkReaderAccess reports the errors.
func (r *readerFlags) clusters(cmd *cobra.Command) []namedCluster {
	auditCluster, topic, _ := r.from.Cluster(cmd)
	source, _ := r.from.SourceCluster(cmd, r.source)
	return []namedCluster{{name: "audit topic " + topic, cluster: auditCluster}, {name: "share groups", cluster: source}}
}

// findTokenSubjects gets one token for each set of credentials. The other checks report why there is none.
func findTokenSubjects(ctx context.Context, clusters []namedCluster) (all []tokenReport) {
	subjects := map[kafkaclient.SASL]string{}
	for _, c := range clusters {
		if c.cluster.SASL == nil {
			continue
		}
		subject, isKnown := subjects[*c.cluster.SASL]
		if !isKnown {
			subject = kafkaclient.TokenSubject(ctx, c.cluster)
			subjects[*c.cluster.SASL] = subject
		}

		if i := slices.IndexFunc(all, func(r tokenReport) bool { return r.Subject == subject }); i >= 0 {
			all[i].UsedBy = append(all[i].UsedBy, c.name)
		} else if subject != "" {
			all = append(all, tokenReport{Subject: subject, UsedBy: []string{c.name}})
		}
	}
	return all
}

func (r tokenReport) print(w io.Writer) {
	fmt.Fprintf(w, "OAuth token for %s: sub %q\n", term.Visible(strings.Join(r.UsedBy, ", ")), r.Subject)
	fmt.Fprintln(w, "  note: only the brokers know the principal for ACLs. Apache Kafka takes sub or another claim "+
		"(sasl.oauthbearer.sub.claim.name), and Confluent Cloud takes the identity pool")
}
