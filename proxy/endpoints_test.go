package proxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// stub returns a server that accepts no connections. It is for answers that are processed in memory. Nodes 1 to 3 have
// a listener. The port of node 7 is taken, and the port of node 60000 would be too high.
func stub(t testing.TB, cfg Config) *Server {
	t.Helper()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	cfg.Bootstrap, cfg.Advertise = "127.0.0.1:0", "proxy.test"
	cfg.BrokerPortsBase = taken.Addr().(*net.TCPAddr).Port - 7
	cfg.BrokerPorts = anyPorts

	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		s.Shutdown(context.Background())
		taken.Close()
	})

	openThree(t, s)
	return s
}

// anyPorts gives nodes 1 to 3 any free port.
var anyPorts = map[int32]int{1: 0, 2: 0, 3: 0}

func openThree(t testing.TB, s *Server) {
	for id := range anyPorts {
		if s.topology.OpenRoute(id) == nil {
			t.Fatalf("node %d has no port", id)
		}
	}
}

// node returns the route to a broker, or nil.
func (s *Server) node(id int32) *topology.Route { return s.topology.Route(id) }

// stubConn returns a connection without sockets.
func stubConn(s *Server) *conn { return connOver(s, idle{}, idle{}) }

// connOver returns a connection that is not started.
func connOver(s *Server, client, broker net.Conn) *conn {
	return newConn(s, s.node(topology.BootstrapNode), client, broker, s.getOrCreateBrokerState("upstream:9092"))
}

// through returns what a client gets for a response.
func through(s *Server, x exchange, frame []byte) ([]byte, error) {
	r := &responseHandler{conn: stubConn(s), exchange: x}
	instead, err := r.HandleFrame(frame)
	if instead == nil {
		instead = frame
	}
	return instead, err
}

// addressed is a broker's address as a response may contain it.
type addressed struct {
	id   int32
	host string
	port int32
	ours bool // the proxy has an address for this broker
}

const upstreamHosts = ".upstream.example"

// addresses returns one address of each kind. Their ports are below the range from which the system assigns free ports.
func addresses(s *Server) []addressed {
	own := s.node(topology.BootstrapNode).Advertised.Port
	return []addressed{
		{1, "b1" + upstreamHosts, 31281, true}, {2, "b2" + upstreamHosts, 31282, true},
		{3, "b3" + upstreamHosts, 31283, true},
		{-5, "b-5" + upstreamHosts, 31284, false}, {60000, "b60000" + upstreamHosts, 31285, false},
		{7, "b7" + upstreamHosts, 31286, false},
		{8, "proxy.test", own, false}, {9, "localhost", own, false},
		{10, "127.0.0.1", s.node(2).Advertised.Port, false},
	}
}

// randomize sets every field of a kmsg message to a random value. It takes endpoints and leaders from all.
func randomize(rnd *rand.Rand, m kmsg.Response, all []addressed) {
	frametest.Randomize(rnd, reflect.ValueOf(m).Elem(), func() frametest.Broker {
		a := all[rnd.IntN(len(all))]
		return frametest.Broker{ID: a.id, Host: a.host, Port: a.port}
	})
}

func find(all []addressed, id int32, host string, port int32) addressed {
	for _, a := range all {
		if a.id == id && a.host == host && a.port == port {
			return a
		}
	}
	return addressed{}
}

// mapped changes a response to what clients should get.
func mapped(s *Server, all []addressed, m kmsg.Response, version int16) {
	if d, ok := m.(*kmsg.DescribeClusterResponse); ok && version > 0 && d.EndpointType == 2 {
		d.Brokers = nil
		return
	}

	if f, ok := m.(*kmsg.FindCoordinatorResponse); ok {
		one := func(code *int16, id *int32, host *string, port *int32) {
			switch a := find(all, *id, *host, *port); {
			case a.ours:
				*host, *port = "proxy.test", s.node(a.id).Advertised.Port
			case *host != "":
				*id, *host, *port = -1, "", -1
				if *code == 0 {
					*code = 15
				}
			}
		}

		one(&f.ErrorCode, &f.NodeID, &f.Host, &f.Port)
		for i := range f.Coordinators {
			c := &f.Coordinators[i]
			one(&c.ErrorCode, &c.NodeID, &c.Host, &c.Port)
		}
		return
	}

	gone := map[int64]bool{}
	mapLists(s, all, reflect.ValueOf(m).Elem(), gone)
	dropLeaders(reflect.ValueOf(m).Elem(), gone)
}

func mapLists(s *Server, all []addressed, v reflect.Value, gone map[int64]bool) {
	for i := range v.NumField() {
		list := v.Field(i)
		if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct || list.Len() == 0 ||
			!list.Index(0).FieldByName("Host").IsValid() {
			continue
		}

		kept := reflect.MakeSlice(list.Type(), 0, 0)
		for j := range list.Len() {
			e := list.Index(j)
			a := find(all, int32(e.FieldByName("NodeID").Int()), e.FieldByName("Host").String(),
				int32(e.FieldByName("Port").Int()))
			if !a.ours {
				gone[e.FieldByName("NodeID").Int()] = true
				continue
			}
			e.FieldByName("Host").SetString("proxy.test")
			e.FieldByName("Port").SetInt(int64(s.node(a.id).Advertised.Port))
			kept = reflect.Append(kept, e)
		}

		list.Set(kept)
	}
}

func dropLeaders(v reflect.Value, gone map[int64]bool) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			dropLeaders(v.Index(i), gone)
		}
	case reflect.Struct:
		if l := v.FieldByName("CurrentLeader"); l.IsValid() && gone[l.FieldByName("LeaderID").Int()] {
			l.FieldByName("LeaderID").SetInt(-1)
			l.FieldByName("LeaderEpoch").SetInt(-1)
		}
		for i := range v.NumField() {
			dropLeaders(v.Field(i), gone)
		}
	}
}

// noUpstream fails the test if p contains an upstream host or port.
func noUpstream(t *testing.T, p []byte, all []addressed) {
	t.Helper()
	if bytes.Contains(p, []byte(upstreamHosts)) {
		t.Errorf("an upstream host got through: %q", p)
	}
	for _, a := range all {
		if strings.HasSuffix(a.host, upstreamHosts) &&
			bytes.Contains(p, binary.BigEndian.AppendUint32(nil, uint32(a.port))) {
			t.Errorf("upstream port %d got through: %x", a.port, p)
		}
	}
}

// TestEndpoints creates random answers of every type and version that contains addresses. It compares the result with
// the same answer written by kmsg with the proxy's addresses. Nothing else may change.
func TestEndpoints(t *testing.T) {
	t.Parallel()
	s := stub(t, Config{})
	all := addresses(s)
	for _, span := range []struct{ key, from, to int16 }{
		{codec.KeyMetadata, 0, 13}, {codec.KeyFindCoordinator, 0, 6}, {codec.KeyDescribeCluster, 0, 2},
		{codec.KeyProduce, 10, 13},
		{codec.KeyFetch, 16, 18}, {codec.KeyShareFetch, 0, 2}, {codec.KeyShareAcknowledge, 0, 2},
	} {
		for version := span.from; version <= span.to; version++ {
			t.Run(fmt.Sprint(codec.Name(span.key), " v", version), func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(uint64(span.key), uint64(version)))
				for range 200 {
					randomAnswer(t, s, rnd, all, span.key, version)
				}
			})
		}
	}
}

func randomAnswer(t *testing.T, s *Server, rnd *rand.Rand, all []addressed, key, version int16) {
	m := kmsg.ResponseForKey(key)
	randomize(rnd, m, all)
	m.SetVersion(version)
	frame := reply(m, 77)
	mapped(s, all, m, version)
	want := reply(m, 77)

	got, err := through(s, exchange{
		correlationID: 77,
		key:           key,
		version:       version,
		flags:         defaultResponseFlags(key, version),
	}, bytes.Clone(frame))
	if err != nil {
		t.Fatalf("rewrite: %v\n%x", err, frame)
	}

	noUpstream(t, got, all)
	if key == codec.KeyProduce || key == codec.KeyFetch {
		// their leaders are overwritten in place, but kmsg leaves out a tagged field with its default value
		got = rewritten(t, got, m)
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("answer\n%x became\n%x, want\n%x", frame, got, want)
	}
}

// rewritten decodes and encodes a response with kmsg. The response has the type and version of m.
func rewritten(t *testing.T, frame []byte, m kmsg.Response) []byte {
	t.Helper()
	again := kmsg.ResponseForKey(m.Key())
	again.SetVersion(m.GetVersion())
	if err := again.ReadFrom(frame[9:]); err != nil || int(binary.BigEndian.Uint32(frame)) != len(frame)-4 {
		t.Fatalf("rewritten frame is invalid: error %v, size prefix %x for %d bytes", err, frame[:4], len(frame))
	}
	return reply(again, 77)
}

// Answers in versions without endpoints pass unread.
func TestVersionsWithoutEndpoints(t *testing.T) {
	t.Parallel()
	for _, x := range []exchange{
		{key: codec.KeyProduce, version: 9},
		{key: codec.KeyFetch, version: 15},
		{key: codec.KeyHeartbeat, version: 4},
	} {
		if n := defaultResponseFlags(x.key, x.version); n != 0 {
			t.Errorf("%s v%d: got response flags %b, want none", codec.Name(x.key), x.version, n)
		}
	}
}
