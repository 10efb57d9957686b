package stock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/rpc"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/internal/util/backoff"
	"github.com/ackproxy/ackproxy/plugins/host"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	syncInterval  = 100 * time.Millisecond
	gatherTimeout = 2 * time.Second
	abortTimeout  = 500 * time.Millisecond // time for a plugin to report what it has not written
	groupLifetime = 5 * time.Minute        // how long after a delivery the group's limit is exchanged
	maxEvents     = 8 << 10                // that wait for a plugin
	maxGroups     = 16 << 10
)

// Client is the proxy's end. It outlives the plugin's processes. Set the fields other than Plugin before Start.
type Client struct {
	*host.Plugin
	BrokerLimit func(group string) (limit int, known bool) // nil if the plugin asks the brokers itself
	Report      func(policy.DeadLetterReport)
	Logger      zerolog.Logger

	conn       atomic.Pointer[rpc.Client]
	status     atomic.Pointer[Status]
	endSyncing context.CancelFunc
	syncMu     sync.Mutex // keeps updates in order, and guards unsent
	unsent     *Update    // the process had ended, so the next one gets it

	// stopPlugin sets these before the host calls Stopping.
	stopContext context.Context
	stopErr     error

	mu         sync.Mutex
	nextUpdate Update
	dropped    int
	groups     map[string]time.Time // when a delivery was last passed on
}

// Start starts the plugin.
func (c *Client) Start(ctx context.Context, spec host.Spec) (err error) {
	c.groups = map[string]time.Time{}
	c.status.Store(new(Status))
	c.stopContext = ctx // for a start that is cancelled
	spec.Wiring = c

	c.Plugin, err = host.Start(ctx, spec, c.Logger)
	if err != nil {
		c.replaceConn(nil)
		return err
	}

	ctx, c.endSyncing = context.WithCancel(context.Background())
	go func() {
		for ctx.Err() == nil {
			_ = c.syncWithPlugin() // the host reports a plugin that is down
			time.Sleep(syncInterval)
		}
	}()
	return nil
}

// Starting implements pluginhook.Hooks.
func (c *Client) Starting() ([]*os.File, error) {
	pluginIn, out, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	in, pluginOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, pluginIn.Close(), out.Close())
	}
	c.replaceConn(rpc.NewClient(pipes{ReadCloser: in, WriteCloser: out}))
	return []*os.File{pluginIn, pluginOut}, nil
}

func (c *Client) replaceConn(conn *rpc.Client) {
	if old := c.conn.Swap(conn); old != nil {
		old.Close()
	}
}

// callPlugin returns at the latest when the process ends. The host ends one that hangs.
func (c *Client) callPlugin(method string, args, reply any) error {
	conn := c.conn.Load()
	if conn == nil {
		return host.ErrDown
	}
	return conn.Call("Server."+method, args, reply)
}

// callUntilCancelled waits for f until ctx ends.
func callUntilCancelled(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the plugin has not responded: %w", context.Cause(ctx))
	}
}

// stopPlugin closes the policy, which has time until ctx ends, and then ends the process.
func (c *Client) stopPlugin(ctx context.Context) error {
	defer c.replaceConn(nil)
	defer c.endSyncing()
	c.stopContext = ctx
	c.stopErr = host.ErrDown // unless there is a process to stop
	err := c.Plugin.Close()
	return errors.Join(c.stopErr, err)
}

// Stopping implements pluginhook.Hooks.
func (c *Client) Stopping(observed <-chan struct{}) {
	ctx := c.stopContext
	waiting, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(abortTimeout, func() { cancel(context.Cause(ctx)) })
		_ = c.callPlugin("GiveUp", context.Cause(ctx).Error(), nil) // Stop fails, too
	})()

	c.stopErr = callUntilCancelled(waiting, func() error {
		<-observed // at the latest when the process has ended
		if err := c.syncWithPlugin(); err != nil {
			return err
		}
		err := c.callPlugin("Stop", struct{}{}, nil)
		return cmp.Or(err, c.syncWithPlugin()) // for the last reports
	})
}

// syncWithPlugin sends what has happened, and takes the plugin's status.
func (c *Client) syncWithPlugin() error {
	c.syncMu.Lock()
	defer c.syncMu.Unlock()

	if c.unsent != nil {
		if err := c.sendUpdate(c.unsent); err != nil {
			return err
		}
	}

	update := c.takeUpdate()
	update.Exiting = backoff.Exiting()
	if c.BrokerLimit != nil {
		for group := range update.Limits {
			if limit, known := c.BrokerLimit(group); known {
				update.Limits[group] = limit
			}
		}
	}
	return c.sendUpdate(&update)
}

func (c *Client) sendUpdate(update *Update) error {
	status := new(Status)
	if err := c.callPlugin("Sync", update, status); err != nil {
		c.unsent = update
		return err
	}
	c.unsent = nil
	for _, r := range status.Reports {
		c.Report(r)
	}
	c.status.Store(status)
	return nil
}

func (c *Client) takeUpdate() Update {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.dropped > 0 {
		c.Logger.Warn().Str("plugin", c.Name()).Int("events", c.dropped).
			Msg("the plugin has missed expired locks or reports about dead letters")
		c.dropped = 0
	}

	update := c.nextUpdate
	c.nextUpdate = Update{}
	maps.DeleteFunc(c.groups, func(_ string, last time.Time) bool { return time.Since(last) > groupLifetime })

	update.Limits = make(map[string]int, len(c.groups))
	for group := range c.groups {
		update.Limits[group] = 0
	}
	return update
}

// queueEvent never waits for the plugin, because event loops call it.
func (c *Client) queueEvent(e Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.nextUpdate.Events) >= maxEvents {
		c.dropped++
		return
	}
	c.nextUpdate.Events = append(c.nextUpdate.Events, e)
}

// Delivered implements policy.LeaseObserver. A first delivery is never the last, so it only tells that its group is
// active.
func (c *Client) Delivered(d *policy.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()

	last, known := c.groups[d.Group]
	if !anyRedelivered(d.Acquired) && time.Since(last) < time.Second {
		return
	}
	if known || len(c.groups) < maxGroups {
		c.groups[d.Group] = time.Now()
	}
	if len(c.nextUpdate.Events) < maxEvents/2 { // the other events matter more
		c.nextUpdate.Events = append(c.nextUpdate.Events, Event{Delivery: new(cloneWithoutRecords(*d))})
	}
}

func anyRedelivered(all []policy.Acquisition) bool {
	return slices.ContainsFunc(all, func(a policy.Acquisition) bool {
		return a.DeliveryCount >= policy.MinDeliveryLimit
	})
}

// cloneWithoutRecords returns a delivery that can be kept and sent.
func cloneWithoutRecords(d policy.Delivery) policy.Delivery {
	d.Acquired = slices.Clone(d.Acquired)
	d.Markers = slices.Clone(d.Markers)
	d.Records = nil
	return d
}

// Gather implements prometheus.Gatherer. A plugin that does not respond has no metrics, and must not fail the scrape.
func (c *Client) Gather() (families []*dto.MetricFamily, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), gatherTimeout)
	defer cancel()

	var encoded [][]byte
	if callUntilCancelled(ctx, func() error { return c.callPlugin("Gather", struct{}{}, &encoded) }) != nil {
		return nil, nil
	}

	for _, one := range encoded {
		family := new(dto.MetricFamily)
		if err := proto.Unmarshal(one, family); err != nil {
			return nil, err
		}
		families = append(families, family)
	}
	return families, nil
}
