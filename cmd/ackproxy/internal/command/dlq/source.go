package dlq

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// sourceClusterIfSeparate returns the cluster of the records if the configuration gives it other addresses than the
// cluster of the dead letters. Otherwise it returns nil.
func sourceClusterIfSeparate(c config.Config, parsed *dlq.Config, deadLetters dlq.Cluster) *kafkaclient.Cluster {
	source := kafkaclient.Cluster{}.Resolve(c.Upstream.Client())
	switch {
	case parsed.Source != nil:
		source = kafkaclient.Cluster(*parsed.Source)
	case slices.Equal(c.Upstream.Bootstrap, config.Defaults().Upstream.Bootstrap): // the file names no upstream
		source = kafkaclient.Cluster(parsed.Cluster)
	}

	sourceSeeds, _, _ := source.Seeds() // the configuration is validated
	deadLetterSeeds, _, _ := (*kafkaclient.Cluster)(&deadLetters).Seeds()
	if kafkaclient.SharesAddress(sourceSeeds, deadLetterSeeds) {
		return nil
	}
	return &source
}

// requireSourceCluster refuses --reread unless the records are in the cluster of the dead letters. Another cluster may
// have a topic of the same name with other records.
func requireSourceCluster(cmd *cobra.Command, location dlqLocation) error {
	if location.source == nil {
		return nil
	}
	const remedy = `list the records with "report --records lost -o json", and replay them with --records, ` +
		"with --bootstrap-server or --command-config for their own cluster in place of -c"

	deadLetterID, err := fetchClusterID(cmd.Context(), location.opts)
	if err != nil {
		return cli.Failed(err)
	}

	var sourceID string
	opts, err := location.source.Options("ackproxy-reader")
	if err == nil {
		sourceID, err = fetchClusterID(cmd.Context(), cli.WatchBrokers(cmd, opts))
	}
	switch {
	case err != nil:
		return cli.UsageErrorf("--reread: the DLQ may be in another cluster than the records: %w (%s)", err, remedy)
	case sourceID != deadLetterID:
		return cli.UsageErrorf("--reread: the DLQ is in another cluster than the records (%s)", remedy)
	}
	return nil
}

// fetchClusterID returns the id of a cluster.
func fetchClusterID(ctx context.Context, opts []kgo.Opt) (string, error) {
	client, err := kafkaread.NewClient(opts)
	if err != nil {
		return "", err
	}
	defer client.Close()

	metadata, err := kadm.NewClient(client.Client).BrokerMetadata(ctx)
	return metadata.Cluster, err
}
