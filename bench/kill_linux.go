package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const killUsage = `Kill a proxy that the load java-24 saturates, start it again, and count the acknowledgements that the broker got, and that have no audit event.

  go run ./bench kill
  go run ./bench kill -kills 10 -ackproxy /tmp/ackproxy-old`

func killCommand(ctx context.Context, args []string) error {
	b := &bench{running: map[string]*peer.Running{}, say: newProgress()}
	f := newFlags(killUsage)
	kills := f.Int("kills", 5, "how often a new proxy is killed")
	f.DurationVar(&b.window, "after", 3*time.Second, "how long the load runs before each kill")
	f.StringVar(&b.ackproxy, "ackproxy", "", "the proxy's program (default: built from this checkout)")
	if err := parse(f, args, 0); err != nil {
		return err
	}

	b.peersOptions.peers = withLetters
	return b.withPeers(ctx, args, func() error { return b.killRepeatedly(ctx, *kills) })
}

func (b *bench) killRepeatedly(ctx context.Context, kills int) error {
	total := 0
	for range kills {
		requests, missing, err := b.killOnce(ctx, b.peers[0])
		if err != nil {
			return err
		}
		fmt.Printf("%d requests with acknowledgements reached the broker, and %d of them lack audit events\n", requests, missing)
		total += missing
	}
	if total > 0 {
		return fmt.Errorf("%d requests lack audit events", total)
	}
	return nil
}

func (b *bench) killOnce(ctx context.Context, contender *peer.Peer) (requests, missing int, err error) {
	tap, err := startAckTap(b.ports[0])
	if err != nil {
		return 0, 0, err
	}
	defer tap.listener.Close()
	r, err := contender.Start(ctx, b.dir, tap.listener.Addr().(*net.TCPAddr).Port)
	if err != nil {
		return 0, 0, err
	}
	defer os.Remove(r.Audit)

	spec := b.spec(r, workloads()[slices.IndexFunc(workloads(), func(w workload) bool { return w.kind == frames.Java })])
	spec.Run = time.Hour
	loadEnded := make(chan error, 1)
	go func() {
		_, err := generate(ctx, spec, nil)
		loadEnded <- err
	}()
	select {
	case err := <-loadEnded:
		return 0, 0, errors.Join(fmt.Errorf("the load has ended before the kill: %w", err), r.Stop())
	case <-time.After(b.window):
	}
	if err := r.Stop(); err != nil {
		return 0, 0, err
	}
	<-loadEnded // with the error of its closed connections

	if r, err = r.Restart(ctx); err != nil {
		return 0, 0, err
	}
	err = kafka.Sleep(ctx, time.Second) // the metric of the queue is 0 until the first recovered events have their lines
	_, auditErr := awaitAudit(ctx, r, 0)
	if err := errors.Join(err, auditErr, r.Stop()); err != nil {
		return 0, 0, err
	}
	return tap.countMissing(r.Audit)
}

// ackTap stands between the proxy and the broker, and notes the requests that acknowledge records.
type ackTap struct {
	listener net.Listener
	size     int // of such a request

	mu  sync.Mutex
	ids []uint32 // their correlation ids, which are unique in a load
}

func startAckTap(brokerPort int) (*ackTap, error) {
	pair, err := frames.Build(frames.Java, frames.ShareVersion)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	tap := &ackTap{listener: listener, size: len(pair.Request.Bytes)}
	go func() {
		for {
			proxy, err := listener.Accept()
			if err != nil {
				return
			}
			go tap.relay(proxy, brokerPort)
		}
	}()
	return tap, nil
}

func (t *ackTap) relay(proxy net.Conn, brokerPort int) {
	defer proxy.Close()
	broker, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", brokerPort))
	if err != nil {
		return
	}
	defer broker.Close()
	go io.Copy(proxy, broker)

	const keyAt, idAt = 4, 8
	requests := bufio.NewReaderSize(proxy, 64<<10)
	for {
		prefix, err := requests.Peek(4)
		if err != nil {
			return
		}
		frame, err := requests.Peek(4 + int(binary.BigEndian.Uint32(prefix)))
		if err != nil {
			return
		}

		if len(frame) == t.size && int16(binary.BigEndian.Uint16(frame[keyAt:])) == codec.KeyShareFetch {
			t.mu.Lock()
			t.ids = append(t.ids, binary.BigEndian.Uint32(frame[idAt:]))
			t.mu.Unlock()
		}
		if _, err := io.CopyN(broker, requests, int64(len(frame))); err != nil {
			return
		}
	}
}

var correlationID = regexp.MustCompile(`"correlation_id":(\d+)`)

// countMissing counts the noted requests, and those for which an audit log lacks the event of any partition.
func (t *ackTap) countMissing(path string) (requests, missing int, err error) {
	log, err := os.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer log.Close()

	events := map[uint64]map[string]bool{} // the partitions by correlation id
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		_, ack, isAck := bytes.Cut(lines.Bytes(), []byte(`"type":"share.ack"`))
		_, target, _ := bytes.Cut(ack, []byte(`"partition":`))
		match := correlationID.FindSubmatch(target)
		if !isAck || match == nil || !bytes.HasSuffix(ack, []byte("}")) { // the kill may have cut a line
			continue
		}

		id, _ := strconv.ParseUint(string(match[1]), 10, 32)
		if events[id] == nil {
			events[id] = map[string]bool{}
		}
		partition, _, _ := bytes.Cut(target, []byte("}"))
		events[id][string(partition)] = true
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range t.ids {
		if len(events[uint64(id)]) < frames.Partitions {
			missing++
		}
	}
	if len(t.ids) == 0 {
		return 0, 0, errors.New("no acknowledgement has reached the broker")
	}
	return len(t.ids), missing, lines.Err()
}
