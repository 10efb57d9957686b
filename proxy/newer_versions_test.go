package proxy

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// withHeader returns a request with another client id. With instance, it has the tagged field of the header v3, too.
func withHeader(frame, clientID []byte, instance bool) []byte {
	h, body, _, _ := codec.DecodeRequestHeader(frame, 0)
	h.ClientID = clientID
	out := h.Append(make([]byte, 4))
	if instance {
		out = append(out[:len(out)-1], 1, 0, 16) // one tag, number 0, with a UUID
		out = append(out, bytes.Repeat([]byte{7}, 16)...)
	}
	return sized(append(out, frame[body:]...))
}

// inVersion returns a request that claims another version, and has a further field.
func inVersion(frame []byte, version int16) []byte {
	frame = append(slices.Clone(frame[:len(frame)-1]), 9, 9, 0)
	binary.BigEndian.PutUint16(frame[6:], uint16(version))
	return sized(frame)
}

// With KIP-1313, only the first request of a connection has the client id.
func TestClientIDIsRemembered(t *testing.T) {
	t.Parallel()
	for name, first := range map[string][]byte{
		"ApiVersions":           request(&kmsg.ApiVersionsRequest{}, 3, 1),
		"a request that passes": request(&kmsg.HeartbeatRequest{}, 4, 1),
	} {
		t.Run(name, func(t *testing.T) {
			seen, deliveries := &recorder{}, &clientsOfDeliveries{ids: make(chan string, 1)}
			d := connect(t, Config{Observers: []policy.Observer{seen, deliveries}}, nil)
			d.exchange(withHeader(first, []byte("billing-1"), true), opaqueReply(1, 10))
			d.exchange(withHeader(shareFetch(2, 0), nil, false), reply(delivery(0, ordersID), 2))

			for _, id := range [][]byte{nil, []byte("other"), nil, {}} {
				d.exchange(withHeader(shareAck(3, 1, 1), id, true), shareAckReply(3, 0))
			}

			got := []string{<-deliveries.ids}
			for _, o := range seen.seen() {
				got = append(got, string(o.Request.ClientID))
			}

			if want := []string{"billing-1", "billing-1", "other", "other", ""}; !slices.Equal(got, want) {
				t.Errorf("client ids: got %q, want %q", got, want)
			}
		})
	}
}

type clientsOfDeliveries struct{ ids chan string }

func (*clientsOfDeliveries) Observe(*policy.Outcome)        {}
func (*clientsOfDeliveries) Lapsed(*policy.Lapse)           {}
func (c *clientsOfDeliveries) Delivered(d *policy.Delivery) { c.ids <- d.Client.ClientID }

// In a newer ApiVersions, the proxy still reads the client's software and limits the versions. It says so once, and
// only when a broker has served the version.
func TestNewerApiVersions(t *testing.T) {
	t.Parallel()
	seen := &recorder{}
	d := connect(t, Config{Observers: []policy.Observer{seen}}, nil)
	newer := inVersion(request(&kmsg.ApiVersionsRequest{
		ClientSoftwareName:    "apache-kafka-java",
		ClientSoftwareVersion: "4.5.0",
	}, 5, 1), 6)

	d.exchange(newer, reply(&kmsg.ApiVersionsResponse{ErrorCode: kerr.UnsupportedVersion.Code}, 1))
	if d.log.String() != "" {
		t.Errorf("a claim was logged: %s", d.log)
	}

	answer := func(shareFetch int16) []byte {
		m := &kmsg.ApiVersionsResponse{
			Version:                5,
			FinalizedFeaturesEpoch: -1,
			ApiKeys: []kmsg.ApiVersionsResponseApiKey{
				{ApiKey: codec.KeyApiVersions, MaxVersion: 6}, {
					ApiKey:     codec.KeyShareFetch,
					MinVersion: 1,
					MaxVersion: shareFetch,
				},
			},
		}
		return sized(append(reply(m, 1), "a new field"...))
	}

	for range 2 {
		d.send(newer)
		d.write(d.broker, answer(3))
		d.expect(d.client, answer(2))
	}

	d.exchange(shareAck(2, 1, 1), shareAckReply(2, 0))
	if software := seen.seen()[0].Request.Software; software != "apache-kafka-java/4.5.0" {
		t.Errorf("client software: got %q, want apache-kafka-java/4.5.0", software)
	}

	log := d.log.String()
	if strings.Count(log, `"api":"ApiVersions","version":6`) != 1 ||
		strings.Count(log, `"api":"ShareFetch","version":3`) != 1 {
		t.Errorf("log: got %s, want ApiVersions v6 and ShareFetch v3 once each", log)
	}
}

// everything is a guest that wants all requests, and changes none.
type everything struct{ fixed }

func (everything) Intercepts(int16) bool { return true }

func (everything) Intercept(*policy.Request, []policy.Target) policy.Interception {
	return policy.Interception{}
}

// A newer request that policies have to skip passes, and is logged once.
func TestNewerRequestsAreLoggedOnce(t *testing.T) {
	t.Parallel()
	for _, key := range []int16{codec.KeyShareGroupHeartbeat, codec.KeyInitProducerID, codec.KeyEndTxn,
		codec.KeySASLAuthenticate, codec.KeyAddRaftVoter} {
		chain, err := policy.NewChain()
		if err == nil {
			_, err = chain.Invite(policy.Member{Policy: everything{}})
		}
		if err != nil {
			t.Fatal(err)
		}

		d := connect(t, Config{Policies: chain}, nil)
		highest := codec.MaxVersion(key)
		newer := inVersion(request(kmsg.RequestForKey(key), highest, 1), highest+1)
		d.send(newer)

		if d.log.String() != "" {
			t.Errorf("a claim was logged: %s", d.log)
		}

		d.answer(opaqueReply(1, 10))
		d.exchange(newer, opaqueReply(1, 10))
		if log := d.log.String(); strings.Count(log, "\n") != 1 ||
			!strings.Contains(log, `"api":"`+codec.Name(key)+`"`) {
			t.Errorf("want one log message about %s, got %s", codec.Name(key), log)
		}
	}
}

// The table of versions and the library that reads the bodies must agree, or a version would be offered and not read.
func TestKnownVersionsAreRead(t *testing.T) {
	t.Parallel()
	for key := int16(0); codec.Known(key); key++ {
		if !isVersionCapped(key) && unknownVersionConsequence(key) == "" {
			continue
		}
		if read := kmsg.RequestForKey(key).MaxVersion(); read < codec.MaxVersion(key) {
			t.Errorf("%s is known up to v%d, but read up to v%d", codec.Name(key), codec.MaxVersion(key), read)
		}
	}
}
