package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const workerGroup = "worker"

// worker is a pod whose application misbehaves on request: franz-go with its defaults, and a sidecar whose disk goes with
// the pod. It has no ledger and no control.
type worker struct {
	sidecar *proxy
	cancel  context.CancelFunc
	done    chan struct{}

	hangs   atomic.Bool
	rejects atomic.Int64 // how many of the next records
}

func (r *rig) startWorker(ctx context.Context) error {
	if err := r.cluster.ShareGroup(ctx, workerGroup, nil); err != nil {
		return err
	}
	return r.replaceWorker(ctx, nil)
}

// newPod returns a sidecar with a new name and address, which Prometheus scrapes.
func (r *rig) newPod(name string) (*proxy, error) {
	r.pods++
	p := &proxy{rig: r, name: fmt.Sprint(name, "-pod", r.pods), ip: fmt.Sprint("127.0.2.", r.pods), ephemeral: true}
	r.others = append(r.others, p)
	return p, r.publishTargets()
}

func (r *rig) deletePod(p *proxy) error {
	r.others = slices.DeleteFunc(r.others, func(other *proxy) bool { return other == p })
	return errors.Join(r.publishTargets(), os.RemoveAll(r.path(p.name+".state")))
}

// replaceWorker starts a new pod. If letterBrokers is set, its dead letters go there.
func (r *rig) replaceWorker(ctx context.Context, letterBrokers []string) error {
	if old := r.worker; old != nil {
		if err := errors.Join(old.stop(), r.deletePod(old.sidecar)); err != nil {
			return err
		}
	}
	sidecar, err := r.newPod(workerGroup)
	if err != nil {
		return err
	}
	sidecar.letterBrokers = letterBrokers
	if err := errors.Join(sidecar.configure(settings{}, settings{"bootstrap": allBrokers()}), sidecar.start(ctx)); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(sidecar.ip+":19092"), kgo.ConsumeTopics(topic), kgo.ShareGroup(workerGroup))
	if err != nil {
		return err
	}
	w := &worker{sidecar: sidecar, done: make(chan struct{})}
	ctx, w.cancel = context.WithCancel(ctx)
	go w.consume(ctx, client)
	r.worker = w
	return nil
}

func (w *worker) consume(ctx context.Context, client *kgo.Client) {
	defer close(w.done)
	defer client.Close()
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		for w.hangs.Load() && ctx.Err() == nil {
			_ = kafka.Sleep(ctx, time.Second) // the loop checks the context
		}
		for _, record := range records {
			if w.rejects.Add(-1) >= 0 {
				record.Ack(kgo.AckReject)
			} else {
				record.Ack(kgo.AckAccept)
			}
		}
	}
}

// stop ends the application, and then its sidecar.
func (w *worker) stop() error {
	w.cancel()
	<-w.done
	return w.sidecar.stop()
}

func (r *rig) rejectBurst(ctx context.Context, _ int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	const records = 30
	r.worker.rejects.Store(records)
	for n := range records {
		r.producer.send(n)
	}
	return nil, await(ctx, 2*time.Minute, "the Rejects", func() bool { return r.worker.rejects.Load() <= 0 })
}

func (r *rig) hang(context.Context, int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	w := r.worker
	w.hangs.Store(true)
	return func() error { w.hangs.Store(false); return nil }, nil
}

// loseSpool replaces the pod so soon that no scrape shows old dead letters. So only the page can know of the loss.
func (r *rig) loseSpool(ctx context.Context, _ int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	if err := r.replaceWorker(ctx, []string{"127.0.0.1:1"}); err != nil {
		return nil, err
	}
	r.worker.rejects.Store(3)
	err := await(ctx, time.Minute, "the Rejects", func() bool { return r.worker.rejects.Load() < -10 })
	return nil, errors.Join(err, r.replaceWorker(ctx, nil))
}

func (r *rig) failToStart(context.Context, int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	p, err := r.newPod("misconfigured")
	if err != nil {
		return nil, err
	}
	if err := p.configure(settings{"misspelt": true}, settings{"bootstrap": allBrokers()}); err != nil {
		return nil, err
	}
	_, err = r.launch(r.program, p.name, "", "run", "-c", r.path(p.name+".yaml"))
	return func() error { return r.deletePod(p) }, err
}
