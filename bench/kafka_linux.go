package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// javaOptions are added to the options of the test harness, which keep brokers small. HotSpot gives precedence to this
// variable.
const javaOptions = "-Xms1g -Xmx1g -XX:TieredStopAtLevel=4"

const kafkaVersion = "4.4.0"

// boot starts a real broker. The caller must close b.cluster.
func (b *bench) boot(ctx context.Context) (err error) {
	b.say.now("booting Kafka %s", kafkaVersion)
	if err := errors.Join(epoll.RaiseDescriptorLimit(), os.Setenv("_JAVA_OPTIONS", javaOptions)); err != nil {
		return err
	}
	b.cluster, err = kafka.Boot(ctx, kafka.Options{Version: kafkaVersion, Nodes: 1})
	return err
}

// portOf returns the port of a broker's address.
func portOf(addr string) int {
	_, text, _ := strings.Cut(addr, ":")
	port, _ := strconv.Atoi(text)
	return port
}
