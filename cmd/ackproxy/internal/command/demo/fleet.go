package demo

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/policy/audit"
)

const (
	auditTopic = "ackproxy.audit"
	// retainedEvents is the number of audit events that a long demo keeps.
	retainedEvents = 100_000
)

// fleetSink has one partition, so that the stop of a proxy comes after all its events.
var fleetSink = audit.Sink{
	Type:   audit.Kafka,
	Topic:  auditTopic,
	Linger: 200 * time.Millisecond,
	Create: &audit.Create{Partitions: 1},
}

// fleetReaders read the audit topic: one for the comparison, so that it checks the whole way, and one for the page.
type fleetReaders struct {
	topic    *kafkalog.Topic
	server   *app.AdminServer // nil without a page
	cancel   context.CancelFunc
	complete chan error // gets nil after the stops of all proxies
	running  sync.WaitGroup
}

func (e *environment) startAuditTopicReaders(o Options, c config.Config, auditLog io.Writer) (*fleetReaders, error) {
	topic, err := cli.OpenTopic(*fleetSink.Resolve(c.Upstream.Client()).Cluster, auditTopic)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())
	f, quiet := &fleetReaders{topic: topic, cancel: cancel, complete: make(chan error, 1)}, func(string) {}
	f.running.Go(func() {
		source := topic.Follow(ctx, kafkalog.FollowOptions{Backlog: retainedEvents, Wait: true, Warn: quiet})
		defer source.Close()
		f.complete <- copyEventsUntilStops(auditLog, source, o.Proxies)
	})

	if o.Admin != nil {
		page := fleet.NewPage(topic, quiet)
		page.SetTarget(e.commandTarget(&o))
		f.running.Go(func() { page.WatchLag(ctx, topic.Client().Client, quiet) })
		f.server = app.NewHTTPServer(o.Admin, page.Handler(false))
		f.running.Go(func() { _ = page.Run(ctx) }) // the other reader gets the same error
		f.running.Go(func() { _ = f.server.Serve() })
	}
	return f, nil
}

func copyEventsUntilStops(to io.Writer, from source.Source, stopEventCount int) error {
	for stopEventCount > 0 {
		b, err := from.Next()
		if err == nil {
			_, err = to.Write(b.Lines)
		}
		if err != nil {
			return fmt.Errorf("reading %s: %w", auditTopic, err)
		}
		stopEventCount -= bytes.Count(b.Lines, []byte(`"control":{"kind":"stop"`))
	}
	return nil
}

// close waits for the last events of the proxies, which must have stopped.
func (f *fleetReaders) close(ctx context.Context) error {
	defer context.AfterFunc(ctx, f.cancel)()
	err := <-f.complete
	f.cancel()
	if f.server != nil {
		f.server.Close()
	}
	f.running.Wait()
	f.topic.Close()
	return err
}

// addAuditTrimOffsets adds the records of the audit topic, and the heartbeats, that a long demo no longer needs.
func (e *environment) addAuditTrimOffsets(deletableBefore kadm.Offsets) {
	for topic, partition := range map[string]int32{
		auditTopic:                          0,
		auditTopic + audittopic.IndexSuffix: audittopic.HeartbeatPartition(3),
	} {
		if p := e.cluster.PartitionInfo(topic, partition); p != nil && p.HighWatermark > retainedEvents {
			deletableBefore.AddOffset(topic, partition, p.HighWatermark-retainedEvents, -1)
		}
	}
}
