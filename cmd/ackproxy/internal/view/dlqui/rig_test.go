package dlqui

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const testSecret = "secret-of-the-test-0123456789"

// rig is a server with an embedded broker.
type rig struct {
	t       *testing.T
	cluster *kfake.Cluster
	client  *kgo.Client
	address string
	header  http.Header // of each request
	log     *lockedBuffer
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func behindLoginProxy(o *Options) { o.Access.UserHeader = "X-Forwarded-Email" }

func allowingEdits(o *Options) { o.Access.AllowsEdit = true }

func newRig(t *testing.T, changes ...func(*Options)) *rig {
	t.Parallel()
	r := &rig{t: t, log: new(lockedBuffer)}
	r.header = http.Header{SecretHeader: {testSecret}, "X-Forwarded-Email": {"support@example.com"}}
	r.cluster = testkit.Broker(t, kfake.SeedTopics(1, "orders", "retry", "dlq.orders", "dlq.mails"))
	opts := []kgo.Opt{kgo.SeedBrokers(r.cluster.ListenAddrs()...)}
	client, err := kgo.NewClient(opts...)
	r.check(err)
	t.Cleanup(client.Close)
	r.client = client

	o := Options{Access: Access{Secret: testSecret, User: "operator"}, Log: zerolog.New(r.log)}
	o.Index = redrive.LetterIndexOptions{Client: opts, IsDLQTopic: func(topic string) bool { return strings.HasPrefix(topic, "dlq.") }}
	for _, change := range changes {
		change(&o)
	}

	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	r.check(err)
	r.address = listener.Addr().String()
	ended := make(chan error)
	go func() { ended <- Serve(t.Context(), listener, o) }()
	t.Cleanup(func() { r.check(<-ended) })
	return r
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// as returns the rig for another user of a login proxy.
func (r *rig) as(user string) *rig {
	other := *r
	other.header = http.Header{SecretHeader: {testSecret}, "X-Forwarded-Email": {user}}
	return &other
}

// letter returns the dead letter of order-N.
func (r *rig) letter(n int, changes ...func(*letter.Letter)) *kgo.Record {
	l := letter.Letter{
		Group: "billing", Topic: "orders", TopicID: codec.UUID(r.cluster.TopicInfo("orders").TopicID), Offset: int64(1000 + n),
		Reason: letter.ClientReject, Message: fmt.Sprint("card declined for order ", n), DeliveryCount: 1,
		Payload: letter.Full, Time: time.Now().Add(time.Duration(n)*time.Second - time.Hour),
		Source: &policy.Record{Key: fmt.Append(nil, "order-", n), Value: fmt.Appendf(nil, `{"n":%d,"zip":"0"}`, n)},
	}
	for _, change := range changes {
		change(&l)
	}

	record := &kgo.Record{Topic: "dlq.orders"}
	if l.Source != nil {
		record.Key, record.Value = l.Source.Key, l.Source.Value
	}
	for _, h := range l.Headers(letter.KIP1191) {
		record.Headers = append(record.Headers, kgo.RecordHeader(h))
	}
	return record
}

func (r *rig) letters(first, count int) (records []*kgo.Record) {
	for i := range count {
		records = append(records, r.letter(first+i))
	}
	return records
}

// put waits until the page has the dead letters, and returns its causes.
func (r *rig) put(records ...*kgo.Record) (causes *causesResult) {
	r.t.Helper()
	r.check(r.client.ProduceSync(r.t.Context(), records...).FirstErr())
	writtenAt := time.Now()
	testkit.Eventually(r.t, "the page has the dead letters", func() bool {
		before := ask[causesResult](r, "causes", struct{}{})
		causes = ask[causesResult](r, "causes", struct{}{}).Result
		return before.Status.ReadAt.After(writtenAt)
	})
	return causes
}

func (r *rig) send(method, path, body string, change func(*http.Request)) (*http.Response, string) {
	r.t.Helper()
	request, err := http.NewRequestWithContext(context.Background(), method, "http://"+r.address+path, strings.NewReader(body))
	r.check(err)
	request.Header = r.header.Clone()
	if change != nil {
		change(request)
	}

	response, err := http.DefaultClient.Do(request)
	r.check(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	r.check(err)
	return response, string(text)
}

func ask[Result any](r *rig, path string, request any) (parsed response[Result]) {
	r.t.Helper()
	body, err := json.Marshal(request)
	r.check(err)
	_, text := r.send(http.MethodPost, "/api/"+path, string(body), nil)
	r.check(json.Unmarshal([]byte(text), &parsed))
	return parsed
}

func get[Result any](r *rig, path string, request any) *Result {
	r.t.Helper()
	parsed := ask[Result](r, path, request)
	if parsed.Result == nil {
		r.t.Fatalf("%s: got the error %q, want a result", path, parsed.Error)
	}
	return parsed.Result
}

func (r *rig) wantRefusal(path string, request any, want string) {
	r.t.Helper()
	if got := ask[json.RawMessage](r, path, request).Error; !strings.Contains(got, want) {
		r.t.Errorf("%s with %+v: got the error %q, want %q", path, request, got, want)
	}
}

// await returns an action once it waits for the user, or has ended.
func (r *rig) await(id string) (current *action) {
	r.t.Helper()
	testkit.Eventually(r.t, "the action rests", func() bool {
		current = get[action](r, "action/show", actionRequest{ID: id})
		return current.Phase != phaseChecking && current.Phase != phaseRunning && current.Phase != phaseStopping
	})
	return current
}

func (r *rig) prepare(request prepareRequest) *action {
	r.t.Helper()
	return r.await(get[action](r, "action/prepare", request).ID)
}

// act fails unless an action announces and takes so many jobs.
func (r *rig) act(request prepareRequest, note string, want int) *action {
	r.t.Helper()
	prepared := r.prepare(request)
	get[action](r, "action/start", actionRequest{ID: prepared.ID, Note: note})
	ended := r.await(prepared.ID)
	if prepared.Count != want || ended.Count != want || ended.Phase != phaseDone {
		r.t.Fatalf("got %+v, and then %+v; want %d jobs", prepared, ended, want)
	}
	return ended
}

func all(kind string, seen uint32) prepareRequest {
	return prepareRequest{Kind: kind, Query: &query{Seen: &seen}}
}

func one(kind string, offset int) prepareRequest {
	return prepareRequest{Kind: kind, IDs: []string{fmt.Sprint("dlq.orders/0/", offset)}}
}

func (r *rig) countRecords(topic string) int {
	return int(r.cluster.PartitionInfo(topic, 0).HighWatermark)
}

// cutOff makes the broker close each connection, until the result is called.
func (r *rig) cutOff() (restore func()) {
	var isRestored atomic.Bool
	r.cluster.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		if isRestored.Load() {
			return nil, nil, false
		}
		return nil, net.ErrClosed, true
	})
	return func() { isRestored.Store(true) }
}
