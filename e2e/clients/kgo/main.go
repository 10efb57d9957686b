// Command kgo is a member of a share group that acknowledges by a pattern and prints its actions. It can also be a
// producer. The README.md of the end-to-end tests describes the arguments and the lines. The Java and Python clients
// share them.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// args are the arguments. They are the same for all clients.
type args struct {
	bootstrap, topic, group, clientID, mode, acquire  string
	count, seed, maxPoll, size, rejects, work, poison int
	renew                                             bool
	interval                                          time.Duration // producer only: pause between batches
	settings, pollErrors                              string
	failures, outageEvery, pollWork, failFast         int
	outage                                            string
	security
}

func main() {
	var a args
	flag.StringVar(&a.bootstrap, "bootstrap", "", "brokers, host:port, joined by commas")
	flag.StringVar(&a.topic, "topic", "", "topic")
	flag.StringVar(&a.group, "group", "", "share group")
	flag.StringVar(&a.clientID, "client-id", "", "client id")
	flag.StringVar(&a.mode, "mode", "", "implicit, implicit-sync, explicit, explicit-sync or produce")
	flag.StringVar(&a.acquire, "acquire", "", "record_limit bounds a fetch to max-poll records")
	flag.StringVar(&a.pollErrors, "poll-errors", "", "report prints the errors of polls")
	flag.StringVar(&a.settings, "settings", "", "default leaves time-outs, back-off and prefetching as the library has them")
	flag.IntVar(&a.count, "count", 0, "records to settle, or to produce; 0 goes on until SIGTERM")
	flag.IntVar(&a.seed, "seed", 0, "shifts the pattern")
	flag.IntVar(&a.maxPoll, "max-poll", 100, "records a poll, at most")
	flag.BoolVar(&a.renew, "renew", false, "renew some records before they are accepted")
	flag.IntVar(&a.rejects, "rejects", 0, "of a hundred records, how many are released, and rejected when they come again; all others are accepted")
	flag.IntVar(&a.work, "work", 0, "milliseconds of work on each record, and all are accepted")
	flag.IntVar(&a.pollWork, "poll-work", 0, "milliseconds of work on each poll with records, however many those are")
	flag.IntVar(&a.poison, "poison", 0, "every record whose offset is a multiple of it is released whenever it comes")
	flag.IntVar(&a.failures, "failures", 0, "percent of the deliveries that are rejected, at random")
	flag.StringVar(&a.outage, "outage", "", "all deliveries are rejected while this file exists")
	flag.IntVar(&a.failFast, "fail-fast", 0, "1 spends no time on a record during the outage")
	flag.IntVar(&a.outageEvery, "outage-every", 1, "the outage concerns only offsets that are multiples of this")
	flag.DurationVar(&a.interval, "interval", 0, "of a producer, between batches of ten")
	flag.IntVar(&a.size, "size", 0, "of a producer, bytes of each record in every tenth batch")
	flag.StringVar(&a.ca, "ca", "", "file with the authority that brokers are verified by; connects with TLS")
	flag.StringVar(&a.cert, "cert", "", "file with the client's certificate and key")
	flag.StringVar(&a.mechanism, "mechanism", "", "of SASL: PLAIN, SCRAM-SHA-256, or OAUTHBEARER with an unsigned token")
	flag.StringVar(&a.user, "user", "", "user for SASL")
	flag.StringVar(&a.password, "password", "", "the user's password")
	protocol := flag.String("protocol", "", "PLAINTEXT or SASL_PLAINTEXT makes it ignore ca, as an application does that has a setting for its security protocol")
	flag.Parse()
	if *protocol == "PLAINTEXT" || *protocol == "SASL_PLAINTEXT" {
		a.ca = ""
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	run := share
	if a.mode == "produce" {
		run = produce
	}
	if err := run(ctx, a); err != nil {
		log.Fatal(err)
	}
}

// out prints the lines. Callbacks and the poll loop share it.
var out = struct {
	sync.Mutex
	*json.Encoder
}{Encoder: json.NewEncoder(os.Stdout)}

type fields map[string]any

func say(event string, f fields) {
	out.Lock()
	defer out.Unlock()
	f["event"] = event
	if err := out.Encode(f); err != nil {
		log.Fatal(err)
	}
}

func text(err error) any {
	if err == nil {
		return nil
	}
	return err.Error()
}

// dials reports the address of every broker that the library connects to. kgo does not expose the addresses that it
// knows.
type dials struct {
	mu   sync.Mutex
	seen []string
}

func (d *dials) OnBrokerConnect(meta kgo.BrokerMetadata, _ time.Duration, _ net.Conn, _ error) {
	addr := net.JoinHostPort(meta.Host, port(meta.Port))
	d.mu.Lock()
	defer d.mu.Unlock()
	if meta.NodeID >= 0 && !slices.Contains(d.seen, addr) { // seed brokers have negative ids
		d.seen = append(d.seen, addr)
		say("nodes", fields{"nodes": d.seen})
	}
}

func options(a args) ([]kgo.Opt, error) {
	o, err := a.security.options()
	if a.settings != "default" {
		o = append(o, kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	}
	return append(o, kgo.SeedBrokers(strings.Split(a.bootstrap, ",")...), kgo.ClientID(a.clientID), kgo.WithHooks(&dials{})), err
}
