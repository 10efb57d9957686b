package consumertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os/signal"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Service describes what Serve starts.
type Service struct {
	Traffic  chaos.Traffic
	Upstream *config.Upstream // Kafka brokers; nil means an embedded broker
	Listen   config.Listen    // only for clients: the embedded broker and the admin port stay on 127.0.0.1
	Rules    string           // the path of a file; empty means none
	Warn     func(string)
}

// Serve runs a proxy that allows faults until ctx ends, and the embedded broker unless there is an upstream. Once
// clients can connect, it writes the addresses to ready, as a line of JSON.
func Serve(ctx context.Context, service Service, ready io.Writer) (err error) {
	s := &testCluster{Traffic: service.Traffic, topicMayExist: true, warn: service.Warn}
	defer func() { err = errors.Join(err, s.close(false)) }()

	opening, cancel := failover.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	o := &Options{Scenario: &chaos.Scenario{}, Upstream: service.Upstream, Members: 1}
	// with so many records, only the consumer limits a batch
	if err := s.setUpTopicsAndGroup(opening, o, math.MaxInt32); err != nil {
		return fmt.Errorf("preparing the brokers %v: %w", s.brokers, err)
	}

	admin, err := o.Ports.Listen()
	if err != nil {
		return err
	}

	c := s.proxyConfig(io.Discard)
	c.Listen = service.Listen
	c.Chaos.Allowed = true

	log := zerolog.Nop()
	if service.Rules != "" { // an edit that cannot be used must not pass unnoticed
		lines := zerolog.ConsoleWriter{
			Out:        warningWriter(service.Warn),
			NoColor:    true,
			PartsOrder: []string{zerolog.MessageFieldName},
		}
		log = zerolog.New(lines).Level(zerolog.WarnLevel)
		c.Policies = append(c.Policies, config.RulesFrom(service.Rules))
	}

	c.Drain.Timeout = time.Second // a test may have left its consumer running
	a, err := app.New(ctx, c, log, app.Options{Admin: admin, ForTests: true})
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}

	a.DeliveryLimits().Broker = s.groupDeliveryLimit
	noFaults := app.ChaosSignals()
	defer signal.Stop(noFaults)

	ended := a.Start()
	defer a.Drain(nil)

	_, port, _ := net.SplitHostPort(a.Server().Addr()) // it is bound, so it is valid
	bootstrap := net.JoinHostPort(string(c.Listen.Advertise), port)
	err = json.NewEncoder(ready).Encode(map[string]string{"bootstrap": bootstrap, "admin": admin.Addr().String()})
	for err == nil && ctx.Err() == nil {
		select {
		case <-noFaults:
			a.ChaosOff("a signal")
		case err = <-ended:
		case <-ctx.Done():
		}
	}

	return err
}

// warningWriter passes on each line of a log.
type warningWriter func(string)

func (warn warningWriter) Write(line []byte) (int, error) {
	warn(strings.TrimSpace(string(line)))
	return len(line), nil
}
