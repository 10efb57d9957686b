package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
)

// apiVersions returns a response that offers keys 0 to 100. It offers up to three versions more than exist, and the
// given level of share.version.
func apiVersions(version, shareVersion int16) *kmsg.ApiVersionsResponse {
	m := kmsg.NewPtrApiVersionsResponse()
	m.SetVersion(version)
	m.ThrottleMillis = 12

	for key := range int16(101) {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MaxVersion = key, max(codec.MaxVersion(key), 0)+3
		k.UnknownTags.Set(7, []byte("of a key"))
		m.ApiKeys = append(m.ApiKeys, k)
	}

	m.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{
		{Name: "metadata.version", MinVersion: 1, MaxVersion: 30},
	}
	if version >= 4 { // in earlier versions, brokers leave out features that start at 0
		m.SupportedFeatures = append(m.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{
			Name:       "share.version",
			MaxVersion: shareVersion,
		})
	}

	m.FinalizedFeaturesEpoch = 99
	m.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{
		{Name: "share.version", MinVersionLevel: shareVersion, MaxVersionLevel: shareVersion},
	}
	m.ZkMigrationReady = true
	m.UnknownTags.Set(77, []byte("of the answer"))
	return m
}

// asOffered returns what the client gets for an ApiVersions answer.
func asOffered(t *testing.T, c *conn, version int16, frame []byte) []byte {
	t.Helper()
	r := &responseHandler{
		conn:     c,
		exchange: exchange{key: codec.KeyApiVersions, version: version, flags: flagFilterAPIVersions},
	}

	instead, err := r.HandleFrame(slices.Clone(frame))
	if err != nil {
		t.Fatal(err)
	}
	if instead == nil {
		return frame
	}
	return instead
}

var mustRead = map[int16]bool{
	0:  true,
	1:  true,
	3:  true,
	10: true,
	17: true,
	36: true,
	60: true,
	76: true,
	78: true,
	79: true,
}

// TestClamp: only the necessary parts of an ApiVersions answer change, in every version.
func TestClamp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cfg    Config
		armed  bool
		hidden []int16
		clamp  map[int16]int16 // in addition to the keys that are always read
	}{
		{cfg: Config{}},
		{cfg: Config{TxnKey: 80}, armed: true, hidden: []int16{95}, clamp: map[int16]int16{80: 1}},
		{cfg: Config{TxnKey: 95}},
		{cfg: Config{TxnKey: 95}, armed: true, clamp: map[int16]int16{95: 0}},
		{cfg: Config{TxnKey: 93}, hidden: []int16{93}},
		{cfg: Config{TxnKey: 93, TxnArm: ArmAlways}, armed: true, hidden: []int16{95}, clamp: map[int16]int16{93: 0}},
		{cfg: Config{TxnKey: 97, HideUnknownAPIs: true}, hidden: []int16{95, 96, 97, 98, 99, 100}},
		{
			cfg:    Config{TxnKey: 97, HideUnknownAPIs: true},
			armed:  true,
			hidden: []int16{95, 96, 98, 99, 100},
			clamp:  map[int16]int16{97: 0},
		},
	} {
		s := stub(t, c.cfg)
		for version := range int16(6) {
			conn := stubConn(s)
			conn.broker.txnAckEnabled.Store(c.armed)
			conn.broker.txnCapable.Store(c.armed && version < 3) // later versions show it themselves

			level := int16(2)
			if c.armed {
				level = 3
			}

			m := apiVersions(version, level)
			frame := reply(m, 5)
			m.ApiKeys = slices.DeleteFunc(m.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
				return slices.Contains(c.hidden, k.ApiKey)
			})

			for i := range m.ApiKeys {
				if highest, ok := c.clamp[m.ApiKeys[i].ApiKey]; ok {
					m.ApiKeys[i].MaxVersion = highest
				} else if mustRead[m.ApiKeys[i].ApiKey] {
					m.ApiKeys[i].MaxVersion -= 3
				}
			}

			if got, want := asOffered(t, conn, version, frame), reply(m, 5); !bytes.Equal(got, want) {
				t.Errorf("%+v armed %v v%d: got\n%x, want\n%x", c.cfg.TxnKey, c.armed, version, got, want)
			}
		}
	}
}

// A key is hidden if the broker offers only versions that the proxy cannot read.
func TestClampAway(t *testing.T) {
	t.Parallel()
	m := kmsg.NewPtrApiVersionsResponse()
	m.SetVersion(4)
	for _, key := range []int16{2, 3, 78} {
		m.ApiKeys = append(m.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: 14, MaxVersion: 15})
	}
	frame := reply(m, 1)
	m.ApiKeys = m.ApiKeys[:1]
	if got := asOffered(t, stubConn(stub(t, Config{})), 4, frame); !bytes.Equal(got, reply(m, 1)) {
		t.Errorf("offered versions: got %x, want %x", got, reply(m, 1))
	}
}

// Some answers pass unchanged: those of today's brokers, errors in the format of the first or the newest version, and
// answers that cannot be read.
func TestVersionsPass(t *testing.T) {
	t.Parallel()
	s := stub(t, Config{})
	frames := map[string][]byte{}
	version := map[string]int16{}
	for _, g := range frametest.Golden(t) {
		if g.Key == codec.KeyApiVersions && g.Kind == "response" {
			frames[g.Name], version[g.Name] = g.Bytes, g.Version
		}
	}

	if len(frames) < 9 {
		t.Fatalf("golden responses: got %d, want at least 9", len(frames))
	}

	for name, frame := range frames {
		if got := asOffered(t, stubConn(s), version[name], frame); !bytes.Equal(got, frame) {
			t.Errorf("%s: %x became %x, want it unchanged", name, frame, got)
		}
	}

	if n := testutil.ToFloat64(s.metrics.decodeErrors.WithLabelValues("ApiVersions", "response")); n != 0 {
		t.Errorf("decode errors: got %v, want 0", n)
	}

	clear(frames)
	// Answers that cannot be read are counted.
	future := apiVersions(5, 2)
	frames["v6 with another layout"] = sized(append([]byte{0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 3}, []byte("nobody knows")...))
	frames["empty"], frames["one byte"] = frameOf([]byte{0, 0, 0, 1}), frameOf([]byte{0, 0, 0, 1, 0})
	frames["cut"] = sized(reply(future, 1)[:100])

	for name, frame := range frames {
		if got := asOffered(t, stubConn(s), 6, frame); !bytes.Equal(got, frame) {
			t.Errorf("%s: %x became %x, want it unchanged", name, frame, got)
		}
	}

	byteLeft := sized(append(reply(future, 1), 0))
	if got := asOffered(t, stubConn(s), 5, byteLeft); !bytes.Equal(got, byteLeft) {
		t.Errorf("v5 with a byte left: %x became %x", byteLeft, got)
	}
}

// TestArming sends several answers of one broker, and checks after each whether TxnShareAcknowledge is armed.
func TestArming(t *testing.T) {
	t.Parallel()
	without := func(m *kmsg.ApiVersionsResponse, key int16) *kmsg.ApiVersionsResponse {
		m.ApiKeys = slices.DeleteFunc(m.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key })
		return m
	}

	failed := apiVersions(5, 0)
	failed.ErrorCode, failed.ApiKeys = 129, nil
	finalizedOnly := apiVersions(4, 3)
	finalizedOnly.SupportedFeatures = nil
	supportedOnly := apiVersions(4, 3)
	supportedOnly.FinalizedFeatures = nil

	steps := []struct {
		what    string
		version int16
		m       *kmsg.ApiVersionsResponse
		armed   bool
	}{
		{"share.version 2", 4, apiVersions(4, 2), false},
		{"share.version 3", 4, apiVersions(4, 3), true},
		{"v2, which has no features", 2, apiVersions(2, 0), true},
		{"an error", 5, failed, true},
		{"a later answer with 2", 5, apiVersions(5, 2), false},
		{"v3, finalized 3", 3, apiVersions(3, 3), true},
		{"v3, finalized 2", 3, apiVersions(3, 2), false},
		{"supported 5", 5, apiVersions(5, 5), true},
		{"the key is not listed", 5, without(apiVersions(5, 5), 80), false},
		{"supported 3, not finalized", 4, supportedOnly, true},
		{"v4 with finalized only", 4, finalizedOnly, false},
	}

	for arm, want := range map[Arm]func(bool) bool{ArmAuto: func(b bool) bool { return b }, ArmAlways: func(bool) bool {
		return true
	}, ArmNever: func(bool) bool { return false }} {
		s := stub(t, Config{TxnArm: arm})
		c := stubConn(s)
		for _, step := range steps {
			asOffered(t, c, step.version, reply(step.m, 1))
			if got := s.getOrCreateBrokerState(c.info.Upstream).txnAckEnabled.Load(); got != want(step.armed) {
				t.Errorf("%s, after %s: armed = %v, want %v", arm, step.what, got, want(step.armed))
			}
		}
		if arm == ArmAuto && s.getOrCreateBrokerState("another:9092").txnAckEnabled.Load() {
			t.Error("another broker is armed, too")
		}
	}
}

// A request in a version that was not offered ends the connection, as it would with a broker. Offered versions pass.
func TestVersionsNotOffered(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Upstream: []string{script(t, answering(echo))}, TxnKey: 95, TxnArm: ArmAlways}, nil)
	ended := 0.0
	for key, highest := range map[int16]int16{0: 13, 1: 18, 3: 13, 10: 6, 60: 2, 78: 2, 79: 2, 95: 0} {
		for _, version := range []int16{-1, highest + 1, 32767} {
			c := dial(t, s)
			c.Write(bare(key, version))
			if p, err := closedBy(c); err != nil || len(p) != 0 {
				t.Errorf("key %d v%d: got error %v and bytes %x, want a close without a response", key, version, err, p)
			}
			ended++
		}
		if err := s.checkAPIVersion(key, highest, s.getOrCreateBrokerState("b")); err != nil {
			t.Error(err)
		}
	}

	testkit.Eventually(t, "every one counted", func() bool {
		return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("version")) == ended
	})

	for _, key := range []int16{2, 12, 18, 10001} {
		c := dial(t, s)
		c.Write(bare(key, 99))
		if f, err := readFrame(c); err != nil || idOf(f, true) != 1 {
			t.Errorf("key %d v99: want response 1 (error: %v)", key, err)
		}
	}

	if err := s.checkAPIVersion(3, 99, s.getOrCreateBrokerState("b")); !errors.Is(err, errVersion) {
		t.Error(fmt.Sprint("an error without its reason: ", err))
	}
}

func TestWarningTellsAControllerFromAnOldBroker(t *testing.T) {
	t.Parallel()
	for key, want := range map[kmsg.Key]string{kmsg.BrokerHeartbeat: "KRaft controller", kmsg.Produce: "needs Kafka 4.1"} {
		d := connect(t, Config{}, sources["loop"])
		versions := &kmsg.ApiVersionsResponse{Version: 3, ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: key.Int16()}}}
		d.send(request(kmsg.NewPtrApiVersionsRequest(), 3, 1))
		d.write(d.broker, reply(versions, 1))
		testkit.Eventually(t, "a warning with "+want, func() bool { return strings.Contains(d.log.String(), want) })
	}
}
