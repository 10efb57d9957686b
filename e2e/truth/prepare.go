package truth

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// prepare creates the topic, the group and the producer, and starts the proxies.
func (r *run) prepare(ctx context.Context) error {
	id, err := r.Cluster.CreateTopic(ctx, r.Name, partitions)
	if err != nil {
		return err
	}
	r.topicID = encode(id)
	var settings []kadm.AlterConfig
	for name, value := range r.plan.topic {
		settings = append(settings, kadm.AlterConfig{Name: name, Value: &value})
	}
	altered, err := r.Cluster.Admin().AlterTopicConfigs(ctx, settings, r.Name)
	if err != nil {
		return err
	}
	if r.plan.limitSource == limitFromBroker {
		_, err = r.Cluster.CreateTopic(ctx, "dlq."+r.Name, 1)
	}
	err = errors.Join(err, altered[0].Err, r.newProducer(), r.Cluster.ShareGroup(ctx, r.Name, map[string]string{"share.isolation.level": r.plan.isolation,
		"share.record.lock.duration.ms": fmt.Sprint(r.plan.lock.Milliseconds()), "share.delivery.count.limit": fmt.Sprint(r.plan.limit)}))
	for i := 0; i < len(r.plan.clocks) && err == nil; i++ {
		err = r.startProxy(ctx, filepath.Join(r.Dir, fmt.Sprint("proxy-", i)))
	}
	return err
}

func (r *run) startProxy(ctx context.Context, dir string) error {
	config := "drain: {timeout: 5s}\n"
	switch r.plan.limitSource {
	case limitConfigured:
		config += fmt.Sprintf("audit: {delivery_limits: {%q: %d}}\n", r.Name, r.plan.limit)
	case limitFromBroker:
		config += fmt.Sprintf("policies: [{name: dlq, builtin: dlq, config: {cluster: {bootstrap: [%s]}, source: {bootstrap: [%[1]s]}, infer: true}}]\n", r.Cluster.Bootstrap())
	}
	file := filepath.Join(dir, "ackproxy.yaml")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, []byte(config), 0o644)); err != nil {
		return err
	}
	g, err := gateway.Start(ctx, gateway.Options{Upstream: r.Cluster.Bootstrap(), Brokers: len(r.Cluster.Nodes), Dir: dir, Args: []string{"-c", file}})
	if err == nil {
		r.proxies = append(r.proxies, g)
	}
	return err
}

// endProxies stops or kills all proxies.
func (r *run) endProxies(end func(*gateway.Gateway) error) (err error) {
	for _, g := range r.proxies {
		err = errors.Join(err, end(g))
	}
	return err
}
