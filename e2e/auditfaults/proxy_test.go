//go:build linux

package auditfaults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// settingsVariable makes the test binary a proxy. It has the settings as JSON.
const settingsVariable = "AUDIT_FAULTS_PROXY"

// settings are those of a proxy. Empty paths mean that it does not have that sink.
type settings struct {
	Instance, StateDir string
	File               string
	Rotate             *audit.Rotate
	Stdout             bool
	Writer             string // the file behind a sink that can be told to fail
	Broker             string
	QueueBytes         int64
	RecentBytes        int
	Journal            audit.Journal
	Digest             audit.Digest
}

// order is what the simulation tells a proxy.
type order struct {
	Do         string
	First, N   int64 // the acknowledgements, or a size
	Connection int
	Claimed    bool // no delivery is known, and the broker refuses
	Wait       bool // the answers come with the next order "answer"
	Patience   time.Duration
}

// reply is what a proxy tells the simulation. An acknowledgement counts as forwarded once its reply is written.
type reply struct {
	Done      bool
	Error     string
	Forwarded int64
	Requested time.Time
}

// faultyWriter appends to a file. While it fails, it takes a few bytes and then nothing.
type faultyWriter struct {
	file    *os.File
	failing atomic.Bool
	room    atomic.Int64
}

func (w *faultyWriter) Write(p []byte) (int, error) {
	if !w.failing.Load() {
		return w.file.Write(p)
	}
	n, _ := w.file.Write(p[:min(int64(len(p)), w.room.Swap(0))])
	return n, errors.New("the sink fails")
}

// proxy stands for the part of ackproxy that calls the audit.
type proxy struct {
	auditor *audit.Auditor
	writer  faultyWriter
	replies *json.Encoder
	waiting []*policy.Outcome
}

func runProxy(text string) error {
	signal.Ignore(syscall.SIGXFSZ)
	var s settings
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	p := &proxy{replies: json.NewEncoder(os.NewFile(3, "replies"))}
	if err := p.open(s); err != nil {
		return err
	}
	p.replies.Encode(reply{Done: true})
	for orders := json.NewDecoder(os.Stdin); ; {
		var o order
		if err := orders.Decode(&o); err != nil {
			return err // the simulation has ended
		}
		done := reply{Done: true}
		if err := p.follow(o); err != nil {
			done.Error = err.Error()
		}
		p.replies.Encode(done)
		if o.Do == "stop" {
			return nil
		}
	}
}

func (p *proxy) open(s settings) (err error) {
	var sinks []audit.Sink
	if s.File != "" {
		sinks = append(sinks, audit.Sink{Type: audit.File, Path: s.File, Rotate: s.Rotate})
	}
	if s.Stdout {
		sinks = append(sinks, audit.Sink{Type: audit.Stdout})
	}
	if s.Writer != "" {
		p.writer.file, err = os.OpenFile(s.Writer, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			return err
		}
		sinks = append(sinks, audit.Sink{Type: audit.Writer, W: &p.writer})
	}
	if s.Broker != "" {
		sinks = append(sinks, audit.Sink{
			Type: audit.Kafka, Topic: topic, Cluster: &audit.Cluster{Bootstrap: []string{s.Broker}},
			Create: &audit.Create{Partitions: topicPartitions}, Linger: 10 * time.Millisecond, FlushTimeout: patience,
		})
	}
	p.auditor, err = audit.New(audit.Config{
		Instance: s.Instance, Version: "1", Sinks: sinks, StateDir: s.StateDir, QueueBytes: s.QueueBytes, RecentBytes: s.RecentBytes,
		Journal: s.Journal, Digest: s.Digest,
		OnError: func(err error) { fmt.Fprintln(os.Stderr, time.Now().Format("05.000000"), err) },
	})
	return err
}

func (p *proxy) follow(o order) error {
	switch o.Do {
	case "acknowledge":
		for id := o.First; id < o.First+o.N; id++ {
			p.acknowledge(id, o)
		}
	case "answer":
		p.answerAll(policy.Answered)
	case "reopen":
		p.auditor.Reopen()
	case "fail":
		p.writer.room.Store(o.N)
		p.writer.failing.Store(true)
	case "fill": // no file can grow beyond N bytes
		return unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: uint64(o.N), Max: unix.RLIM_INFINITY})
	case "heal":
		p.writer.failing.Store(false)
		return unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY})
	case "stop":
		p.answerAll(policy.Lost)
		ctx, cancel := context.WithTimeout(context.Background(), o.Patience)
		defer cancel()
		return p.auditor.Close(ctx)
	}
	return nil
}

var sourceTopic = codec.UUID{1}

// acknowledge handles a request that accepts the offset id.
func (p *proxy) acknowledge(id int64, how order) {
	partition := codec.AckPartition{PartitionIndex: int32(id % 7)}
	partition.Batches.Append(codec.AckBatch{FirstOffset: id, LastOffset: id, Types: []byte{1}})
	entry := codec.AckTopic{TopicID: sourceTopic}
	entry.Partitions.Append(partition)
	sent := codec.ShareAcknowledgeRequest{}
	sent.Topics.Append(entry)

	now := time.Now()
	conn := &policy.Conn{ID: fmt.Sprint("c-", how.Connection), Listener: "broker-1", BrokerID: 1, Client: "10.0.0.1:5000", Upstream: "kafka:9092", Opened: now}
	o := &policy.Outcome{Request: policy.Request{
		Conn: conn, APIKey: 79, APIVersion: 2, CorrelationID: int32(id), ClientID: []byte("member"), Carrier: policy.ShareAcknowledge,
		Frame: sent.Append(nil, 2), GroupID: []byte("billing"), MemberID: []byte(conn.ID), SessionEpoch: 1, Received: now,
	}}
	var read codec.ShareAcknowledgeRequest
	read.Decode(o.Request.Frame, 0, 2)
	o.Request.Topics = read.Topics
	o.Reply.Partitions = []policy.PartitionResult{{TopicID: sourceTopic, Partition: partition.PartitionIndex}}
	if how.Claimed {
		o.Reply.Partitions[0].ErrorCode = 121
	} else {
		acquired := []policy.Acquisition{{First: id, Last: id, DeliveryCount: 1, Acquired: now, LockUntil: now.Add(time.Minute)}}
		o.Request.Held = []policy.Held{{TopicID: sourceTopic, Partition: partition.PartitionIndex, Acquired: acquired}}
		if id%4 == 0 {
			p.auditor.Delivered(&policy.Delivery{Client: &policy.Client{Conn: conn}, Group: "billing", Partition: partition.PartitionIndex, Acquired: acquired})
		}
	}
	answer := o.Reply
	o.Reply = policy.Reply{}
	if err := p.auditor.Intend(o); err != nil {
		o.Withhold("audit", err)
	} else {
		p.replies.Encode(reply{Forwarded: id, Requested: now})
	}
	o.Reply = answer
	if how.Wait {
		p.waiting = append(p.waiting, o)
		return
	}
	p.answer(o, policy.Answered)
}

func (p *proxy) answer(o *policy.Outcome, state policy.ReplyState) {
	o.Reply.State = state
	o.Reply.Received = time.Now()
	if state == policy.Lost {
		o.Reply.Partitions = nil
	}
	p.auditor.Observe(o)
}

func (p *proxy) answerAll(state policy.ReplyState) {
	for _, o := range p.waiting {
		p.answer(o, state)
	}
	p.waiting = nil
}
