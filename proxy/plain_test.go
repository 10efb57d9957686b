package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// embedding is an observer as a user may write it. It must get every outcome, so its requests take the general way.
type embedding struct {
	*audit.Auditor
	outcomes int
}

func (e *embedding) Observe(o *policy.Outcome) {
	e.outcomes++
	e.Auditor.Observe(o)
}

// conversation makes the frames of one connection from a seed. Most are what clients and brokers usually send.
type conversation struct {
	*rand.Rand
	id int32
}

func (c *conversation) rarely() bool { return c.IntN(12) == 0 }

func (c *conversation) either(usual, rare string) []byte {
	if c.rarely() {
		return []byte(rare)
	}
	return []byte(usual)
}

func (c *conversation) batches() (all codec.Array[codec.AckBatch]) {
	next := c.Int64N(6)
	for range c.IntN(4) {
		b := codec.AckBatch{FirstOffset: next, LastOffset: next + c.Int64N(8)}
		for range []int64{1, b.LastOffset - b.FirstOffset + 1}[c.IntN(2)] {
			b.Types = append(b.Types, byte(1+c.IntN(3)))
		}
		if c.rarely() {
			b.Types[0] = byte(c.IntN(6))
		}
		all.Append(b)
		next = b.LastOffset + 1 + c.Int64N(2)
		if c.rarely() {
			next -= 2
		}
	}
	return all
}

// exchange returns a request and its answer.
func (c *conversation) exchange() (request, answer []byte) {
	c.id++
	header := codec.RequestHeader{Version: 2, APIKey: codec.KeyShareFetch, APIVersion: int16(1 + c.IntN(2)), CorrelationID: c.id, ClientID: c.either("billing-1", "")}
	q := codec.ShareFetchRequest{GroupID: []byte("billing"), MemberID: c.either("m1", "m\"2"), ShareSessionEpoch: c.id}
	a := codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 3_600_000}
	var results codec.Array[codec.AckResultTopic]
	for topic := range byte(1 + c.IntN(2)) {
		asked := codec.AckTopic{TopicID: codec.UUID{1 + topic}}
		fetched := codec.FetchResultTopic{TopicID: asked.TopicID}
		acknowledged := codec.AckResultTopic{TopicID: asked.TopicID}
		for index := range int32(1 + c.IntN(2)) {
			asked.Partitions.Append(codec.AckPartition{PartitionIndex: index, Batches: c.batches()})
			row := c.row(index)
			if !c.rarely() {
				fetched.Partitions.Append(row)
				acknowledged.Partitions.Append(codec.AckResult{PartitionIndex: index, ErrorCode: row.AcknowledgeErrorCode, ErrorMessage: row.AcknowledgeErrorMessage})
			}
		}
		q.Topics.Append(asked)
		a.Responses.Append(fetched)
		results.Append(acknowledged)
	}
	if c.rarely() {
		a.ErrorCode = 123
	}
	if c.IntN(144) == 0 {
		q.ShareSessionEpoch = -1
	}

	answer = (&codec.ResponseHeader{Version: 1, CorrelationID: c.id}).Append(make([]byte, 4))
	if c.IntN(3) > 0 {
		return sized(q.Append(header.Append(make([]byte, 4)), header.APIVersion)), sized(a.Append(answer, header.APIVersion))
	}
	header.APIKey = codec.KeyShareAcknowledge
	ack := codec.ShareAcknowledgeRequest{GroupID: q.GroupID, MemberID: q.MemberID, ShareSessionEpoch: q.ShareSessionEpoch, Topics: q.Topics}
	result := codec.ShareAcknowledgeResponse{ErrorCode: a.ErrorCode, AcquisitionLockTimeoutMs: a.AcquisitionLockTimeoutMs, Responses: results}
	return sized(ack.Append(header.Append(make([]byte, 4)), header.APIVersion)), sized(result.Append(answer, header.APIVersion))
}

func (c *conversation) row(index int32) codec.FetchResult {
	row := codec.NewFetchResult(index, 0)
	row.Records = []byte{}
	if c.rarely() {
		row.AcknowledgeErrorCode = []int16{6, 121}[c.IntN(2)]
		row.AcknowledgeErrorMessage = []byte("no")
	}
	for first := c.Int64N(30); first < 20; first += 10 + c.Int64N(20) {
		count := int16(1)
		if c.rarely() {
			count = int16(2 + c.IntN(4))
		}
		row.AcquiredRecords.Append(codec.AcquiredRecord{FirstOffset: first, LastOffset: first + c.Int64N(10), DeliveryCount: count})
	}
	return row
}

// transcript is all that a conversation has caused.
type transcript struct {
	lines     []string // in their order, without those about lapses, whose order is that of a map
	lapses    []string // sorted
	recovered []string // the lines of unanswered requests after a kill
	metrics   []string
	plain     int // requests that took the short way
	outcomes  int // that an embedding observer got
}

// varying matches what differs between two runs: times, and what depends on them or on chance.
var varying = regexp.MustCompile(`"\d{4}-[^"]+Z"|"(took|held|lock)_ms":[\d.]+|"id":"[^"]+"|"seq":\d+|"recovered_from":"[^"]+"`)

func openLog(t *testing.T, cfg audit.Config, lines io.Writer) *audit.Auditor {
	cfg.Sinks = []audit.Sink{{Type: audit.Writer, W: lines}}
	cfg.Acquisitions = true
	cfg.OnError = func(err error) { t.Log(err) }
	a, err := audit.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func closeLog(t *testing.T, a *audit.Auditor, out *bytes.Buffer) (lines []string) {
	if err := a.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		if !strings.Contains(line, `"control":`) {
			lines = append(lines, varying.ReplaceAllString(line, "…"))
		}
	}
	return lines
}

// afterKill returns the lines that the next run would write for the requests without an answer.
func afterKill(t *testing.T, dir string) []string {
	left := t.TempDir()
	if err := os.CopyFS(left, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	lines := closeLog(t, openLog(t, audit.Config{StateDir: left}, &out), &out)
	return slices.DeleteFunc(lines, func(line string) bool { return !strings.Contains(line, "proxy_killed") })
}

func countsOf(t *testing.T, registry *prometheus.Registry) (counts []string) {
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.Metric {
			counts = append(counts, fmt.Sprint(family.GetName(), m.Label, m.GetCounter().GetValue(), m.GetHistogram().GetSampleCount()))
		}
	}
	return counts
}

// converse passes the conversation of a seed through a connection.
func converse(t *testing.T, seed uint64, general bool) (result transcript) {
	c := conversation{Rand: rand.New(rand.NewPCG(seed, 7))}
	registry := prometheus.NewRegistry()
	cfg := audit.Config{Registerer: registry, TopicName: func(id codec.UUID) (string, bool) { return "invoices", id[0] == 1 }}
	if c.IntN(3) > 0 {
		cfg.StateDir = t.TempDir()
	}
	var out bytes.Buffer
	log := openLog(t, cfg, &out)
	wrapper := &embedding{Auditor: log}
	e := newExchanger(t, map[bool]policy.Observer{false: log, true: wrapper}[general])
	registry.MustRegister(e.c.srv.metrics.took[c.IntN(2)].(prometheus.Collector)) // the series of two carriers cannot be registered apart

	var answers [][]byte
	for range 40 {
		c.interfere(e)
		request, answer := c.exchange()
		e.pass(t, e.up, request)
		clear(request) // as the next read would
		if p := e.c.pending; p.ring[(p.next-1)&uint(len(p.ring)-1)].plain != nil {
			result.plain++
		}
		answers = append(answers, answer)
		for ; len(answers) > 0 && c.IntN(4) > 0; answers = answers[1:] {
			e.pass(t, e.down, answers[0])
			e.down.written(1)
		}
	}
	if cfg.StateDir != "" {
		result.recovered = afterKill(t, cfg.StateDir)
	}
	c.end(t, e, answers)

	for _, line := range closeLog(t, log, &out) {
		if strings.Contains(line, `"confidence":`) {
			result.lapses = append(result.lapses, line)
		} else {
			result.lines = append(result.lines, line)
		}
	}
	slices.Sort(result.lapses)
	result.metrics = countsOf(t, registry)
	result.outcomes = wrapper.outcomes
	return result
}

// interfere does what happens between requests.
func (c *conversation) interfere(e *exchanger) {
	if c.IntN(144) == 0 {
		e.c.principal.Store(&policy.Principal{Name: fmt.Sprint("User:", c.IntN(2)), Source: "sasl:PLAIN", VerifiedBy: "broker"})
	}
	if from := e.up.sender; c.IntN(2) == 0 && from != nil {
		from.created = from.created.Add(-senderEvery)
	}
}

// end ends the connection in one of the ways that leave requests without an answer.
func (c *conversation) end(t *testing.T, e *exchanger, answers [][]byte) {
	if len(answers) > 0 && c.IntN(2) == 0 {
		cut := sized(answers[0][:len(answers[0])-3])
		if _, err := e.down.begin(cut, len(cut)); err != nil {
			t.Fatal(err)
		}
		if c.IntN(2) == 0 {
			if _, err := e.down.whole(cut); !errors.Is(err, errUnread) {
				t.Fatalf("an answer without its end: %v", err)
			}
		}
	}
	e.down.verdict(policy.Reply{State: policy.Lost})
	e.c.lose()

	late, _ := c.exchange()
	if _, err := e.up.begin(late, len(late)); err != nil {
		t.Fatal(err)
	}
	if _, err := e.up.whole(late); !errors.Is(err, errClosed) {
		t.Fatalf("a request after the end: %v", err)
	}
	e.c.leases.End(policy.ConnectionClosed)
}

func compareWays(t *testing.T, seed uint64) (short, general transcript) {
	short = converse(t, seed, false)
	general = converse(t, seed, true)
	same := func(what string, got, want []string) {
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				t.Fatalf("seed %d, %s %d:\n%s\nbut the general way has\n%s", seed, what, i, got[i], want[i])
			}
		}
		if len(got) != len(want) {
			t.Fatalf("seed %d: %d of %s, but the general way has %d", seed, len(got), what, len(want))
		}
	}
	same("line", short.lines, general.lines)
	same("lapse", short.lapses, general.lapses)
	same("recovered line", short.recovered, general.recovered)
	same("metric", short.metrics, general.metrics)
	if general.plain > 0 || general.outcomes == 0 {
		t.Fatalf("an observer that embeds the auditor got %d outcomes, and missed %d requests", general.outcomes, general.plain)
	}
	return short, general
}

func TestPlainRequestsGiveTheSameLogAndMetrics(t *testing.T) {
	t.Parallel()
	var plain, lines, lapses, recovered int
	for seed := range uint64(30) {
		short, _ := compareWays(t, seed)
		plain += short.plain
		lines += len(short.lines)
		lapses += len(short.lapses)
		recovered += len(short.recovered)
	}
	if plain < 300 || lines < 2000 || lapses < 100 || recovered < 5 {
		t.Errorf("too little was compared: %d plain requests, %d lines, %d lapses, %d recovered lines", plain, lines, lapses, recovered)
	}
}

func FuzzPlainAgainstGeneral(f *testing.F) {
	f.Add(uint64(1 << 40))
	f.Fuzz(func(t *testing.T, seed uint64) { compareWays(t, seed) })
}

// Each sender takes memory that stays as long as its requests do.
func TestChangingNamesMakeFewSenders(t *testing.T) {
	t.Parallel()
	log := openLog(t, audit.Config{}, io.Discard)
	defer log.Close(context.Background())
	e := newExchanger(t, log)
	senders := map[*sender]bool{}
	began := time.Now()
	for i := range 200 {
		header := codec.RequestHeader{Version: 2, APIKey: codec.KeyShareFetch, APIVersion: 1, ClientID: []byte("c")}
		q := codec.ShareFetchRequest{GroupID: []byte("g"), MemberID: fmt.Append(nil, i)}
		e.pass(t, e.up, sized(q.Append(header.Append(make([]byte, 4)), 1)))
		senders[e.up.sender] = true
	}
	if most := 1 + int(time.Since(began)/senderEvery); senders[nil] || len(senders) > most {
		t.Errorf("%d senders, want 1 to %d", len(senders), most)
	}
}
