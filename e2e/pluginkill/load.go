//go:build linux

package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/tap"
)

const clientID = "load"

// load counts the requests that were sent, those that reached the broker, and the answers.
type load struct {
	sent, forwarded, answered, retry atomic.Uint64
	stop                             atomic.Bool
}

// broker answers each acknowledgement with success. Like a real broker, it answers a request without partitions with
// none.
func (l *load) broker() (string, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go l.serve(c)
		}
	}()
	return ln.Addr().String(), nil
}

func (l *load) serve(c net.Conn) {
	defer c.Close()
	r := bufio.NewReader(c)
	for {
		f, err := tap.ReadFrame(r)
		if err != nil {
			return
		}
		if int16(binary.BigEndian.Uint16(f[4:])) == kmsg.ApiVersions.Int16() { // the proxy's readiness probe
			answer := kmsg.ApiVersionsResponse{Version: 3}
			if respond(c, f[8:12], &answer) != nil {
				return
			}
			continue
		}
		l.forwarded.Add(1)
		req := kmsg.ShareAcknowledgeRequest{Version: 2}
		if err := req.ReadFrom(f[4+2+2+4+2+len(clientID)+1:]); err != nil { // size, key, version, correlation id, client id, no tags
			fmt.Fprintln(os.Stderr, "the broker cannot read:", err)
			return
		}
		answer := kmsg.ShareAcknowledgeResponse{Version: 2}
		for _, t := range req.Topics {
			topic := kmsg.NewShareAcknowledgeResponseTopic()
			topic.TopicID = t.TopicID
			for _, p := range t.Partitions {
				partition := kmsg.NewShareAcknowledgeResponseTopicPartition()
				partition.Partition = p.Partition
				topic.Partitions = append(topic.Partitions, partition)
			}
			answer.Topics = append(answer.Topics, topic)
		}
		if respond(c, f[8:12], &answer) != nil {
			return
		}
	}
}

func respond(c net.Conn, correlationID []byte, answer kmsg.Response) error {
	out := append(make([]byte, 4), correlationID...)
	if answer.Key() != kmsg.ApiVersions.Int16() { // whose header never has tags
		out = append(out, 0)
	}
	out = answer.AppendTo(out)
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	_, err := c.Write(out)
	return err
}

// client rejects records at its share of the rate and waits for each answer.
func (l *load) client(address string) error {
	c, err := attack.Dial(address, "")
	if err != nil {
		return err
	}
	defer c.Close()
	c.ClientID = clientID
	member := attack.Member{Group: "group", ID: "member", Epoch: 1}
	tick := time.NewTicker(time.Second * conns / time.Duration(*rate))
	defer tick.Stop()
	for id := int64(0); !l.stop.Load(); id++ {
		<-tick.C
		l.sent.Add(1)
		c.SetDeadline(time.Now().Add(30 * time.Second))
		answer, err := c.Ask(member.Acknowledge(attack.Ack{Topic: [16]byte{1}, First: id, Last: id, Types: attack.Rejects}))
		if err != nil {
			return fmt.Errorf("request %d: %w", id, err)
		}
		topics := answer.(*kmsg.ShareAcknowledgeResponse).Topics
		if len(topics) != 1 {
			return fmt.Errorf("request %d: a wrong answer: %+v", id, answer)
		}
		switch code := topics[0].Partitions[0].ErrorCode; {
		case code == 56 && *mode == "respond":
			l.retry.Add(1)
		case code != 0:
			return fmt.Errorf("request %d: error %d", id, code)
		}
		l.answered.Add(1)
	}
	return nil
}
