package proxy

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// dribble is a connection that reads from an io.Reader.
type dribble struct {
	idle
	r io.Reader
}

func (d dribble) Read(p []byte) (int, error)      { return d.r.Read(p) }
func (d dribble) SetReadDeadline(time.Time) error { return nil }

// collector is a connection that passes what it is sent to w.
type collector struct {
	idle
	w io.Writer
}

func (c collector) Write(p []byte) (int, error) { return c.w.Write(p) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// answered passes the responses in r through the response half of a connection, and returns what the client gets.
func answered(s *Server, r io.Reader, owed ...exchange) ([]byte, error) {
	var out bytes.Buffer
	c := connOver(s, collector{w: &out}, dribble{r: r})
	for _, x := range owed {
		c.inFlight.push(x, false)
	}
	err := c.link.Down.Run()
	return out.Bytes(), err
}

// bigFetch returns a Fetch answer that is larger than the buffer, with an endpoint for node 1.
func bigFetch(version int16, records ...int) *kmsg.FetchResponse {
	m := kmsg.NewPtrFetchResponse()
	m.SetVersion(version)
	topic := kmsg.NewFetchResponseTopic()
	for i, n := range records {
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition = int32(i)
		p.RecordBatches = bytes.Repeat([]byte{byte(i + 1)}, n)
		topic.Partitions = append(topic.Partitions, p)
	}

	m.Topics = append(m.Topics, topic)
	e := kmsg.NewFetchResponseBroker()
	e.NodeID, e.Host, e.Port = 1, "b1"+upstreamHosts, 31281
	m.Brokers = append(m.Brokers, e)
	return m
}

// A response that arrives byte by byte is handled like one that arrives at once.
func TestByteByByte(t *testing.T) {
	t.Parallel()
	s := stub(t, Config{})
	frame := reply(bigFetch(17, 10, relay.BufferSize, 0, 70), 77)

	// with a tagged field in the header
	tagged := sized(slices.Concat(frame[:8], []byte{1, 100, 3, 'a', 'b', 'c'}, frame[9:]))
	got, err := answered(s, iotest.OneByteReader(bytes.NewReader(tagged)), exchange{
		correlationID: 77,
		key:           codec.KeyFetch,
		version:       17,
		flags:         flagRewriteAddresses,
	})
	if err != nil || len(got) != len(tagged) || !bytes.Equal(got[:14], tagged[:14]) {
		t.Fatalf("error %v, got %d bytes, want %d with the same header", err, len(got), len(tagged))
	}

	checkStreamed(t, s, frame, sized(slices.Concat(got[:8], []byte{0}, got[14:])))
	for name, r := range map[string]io.Reader{
		"bytes":   iotest.OneByteReader(bytes.NewReader(frame)),
		"halves":  iotest.HalfReader(bytes.NewReader(frame)),
		"at once": bytes.NewReader(frame),
	} {
		got, err := answered(s, r, exchange{
			correlationID: 77,
			key:           codec.KeyFetch,
			version:       17,
			flags:         flagRewriteAddresses,
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		checkStreamed(t, s, frame, got)
	}
}

func checkStreamed(t *testing.T, s *Server, frame, got []byte) {
	t.Helper()
	m := kmsg.NewPtrFetchResponse()
	m.SetVersion(17)
	if len(got) != len(frame) || m.ReadFrom(got[9:]) != nil || bytes.Contains(got, []byte(upstreamHosts)) {
		t.Fatalf("%d bytes became %d, want a valid frame of the same size without upstream hosts; it ends with %q",
			len(frame), len(got), got[len(got)-60:])
	}
	if len(m.Brokers) != 1 || m.Brokers[0].Host != "proxy.test" || m.Brokers[0].Port != s.node(1).Advertised.Port {
		t.Errorf("endpoints: got %+v, want only the proxy's address for node 1", m.Brokers)
	}
}

// Everything after the last topic must fit in the buffer. Otherwise it cannot be rewritten with the same size, and the
// connection ends.
func TestStreamedEndTooLong(t *testing.T) {
	t.Parallel()
	s := stub(t, Config{})
	m := bigFetch(17, relay.BufferSize)
	for range 3000 {
		m.Brokers = append(m.Brokers, m.Brokers[0])
	}

	got, err := answered(s, bytes.NewReader(reply(m, 77)), exchange{
		correlationID: 77,
		key:           codec.KeyFetch,
		version:       17,
		flags:         flagRewriteAddresses,
	})
	if !errors.Is(err, errUnreadableResponse) || bytes.Contains(got, []byte(upstreamHosts)) {
		t.Errorf("got error %v and %d bytes, want an unreadable response and no upstream host", err, len(got))
	}
}
