package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// auditCounts is what the metrics of a proxy say about its audit log.
type auditCounts struct{ written, dropped, failedIntents, waitingBytes float64 }

func readAudit(ctx context.Context, r *peer.Running) (auditCounts, error) {
	m, err := gateway.Sums(ctx, r.Admin)
	return auditCounts{
		written:       m[`ackproxy_audit_events_total{result="written"}`],
		dropped:       m[`ackproxy_audit_events_total{result="dropped"}`],
		failedIntents: m["ackproxy_audit_intent_failures_total"],
		waitingBytes:  m["ackproxy_audit_queue_bytes"] + m["ackproxy_audit_backlog_bytes"],
	}, err
}

// incomplete returns an error if lines wait, or if the proxy has accounted for fewer than the given number.
func (c auditCounts) incomplete(lines float64) error {
	if c.waitingBytes > 0 {
		return fmt.Errorf("%.0f bytes wait for the audit log", c.waitingBytes)
	}
	if missing := lines - c.written - c.dropped; missing > 0 {
		return fmt.Errorf("at least %.0f audit lines were neither written nor counted as dropped", missing)
	}
	return nil
}

// awaitAudit waits until the sinks have all lines, of which there must be at least the given number since the start of
// the proxy. Without an audit log, all counts are 0.
func awaitAudit(ctx context.Context, r *peer.Running, lines float64) (auditCounts, error) {
	if !r.Audited {
		return auditCounts{}, nil
	}
	for end, pause := time.Now().Add(10*time.Second), 20*time.Millisecond; ; pause = min(2*pause, time.Second) {
		c, err := readAudit(ctx, r)
		if err != nil {
			return c, err
		}
		if err := c.incomplete(lines); err == nil || time.Now().After(end) {
			return c, err
		}
		if err := kafka.Sleep(ctx, pause); err != nil {
			return c, err
		}
		if r.Setup == peer.Topic { // its CPU time is still measured, and each look costs as much as many requests
			pause = time.Second
		}
	}
}

// addAudit adds how many audit events were written and lost since before. The load has caused at least the given number
// of lines. addAudit then empties the audit log, which would otherwise grow to gigabytes.
func addAudit(ctx context.Context, r *peer.Running, before auditCounts, lines float64, figures map[report.Metric]float64) error {
	after, err := awaitAudit(ctx, r, before.written+before.dropped+lines)
	if err != nil || !r.Audited {
		return err
	}
	figures[report.AuditLines] = after.written - before.written
	figures[report.AuditLost] = after.dropped - before.dropped
	figures[report.NoIntent] = after.failedIntents - before.failedIntents
	if r.Setup == peer.Topic { // it has no file
		return nil
	}
	if lines > 0 {
		err = checkNamed(r.Audit)
	}
	return errors.Join(err, os.Truncate(r.Audit, 0))
}

// checkNamed returns an error if the last lines of an audit log lack the topic's name. Such lines cost less than real ones.
func checkNamed(path string) error {
	log, err := os.Open(path)
	if err != nil {
		return err
	}
	defer log.Close()
	info, err := log.Stat()
	if err != nil {
		return err
	}
	end := make([]byte, min(info.Size(), 64<<10))
	if _, err := log.ReadAt(end, info.Size()-int64(len(end))); err != nil {
		return err
	}
	if !bytes.Contains(end, []byte(`"topic":"`+frames.Topic+`"`)) {
		return errors.New("the audit lines do not name the topic")
	}
	return nil
}
