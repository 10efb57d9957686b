package proxy

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
)

// hostsOf calls each for every endpoint in a kmsg answer.
func hostsOf(v reflect.Value, each func(host, port reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			hostsOf(v.Elem(), each)
		}
	case reflect.Slice:
		for i := range v.Len() {
			hostsOf(v.Index(i), each)
		}
	case reflect.Struct:
		if h := v.FieldByName("Host"); h.IsValid() {
			each(h, v.FieldByName("Port"))
		}
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				hostsOf(v.Field(i), each)
			}
		}
	}
}

// FuzzResponses passes any bytes as a response that may contain addresses. The result has only the proxy's addresses,
// or the connection ends.
func FuzzResponses(f *testing.F) {
	keys := []int16{codec.KeyMetadata, codec.KeyFindCoordinator, codec.KeyDescribeCluster, codec.KeyProduce,
		codec.KeyFetch, codec.KeyShareFetch, codec.KeyShareAcknowledge,
		codec.KeyApiVersions, codec.KeySASLHandshake, codec.KeySASLAuthenticate, codec.KeyAddRaftVoter, keyDraftTxn}
	frametest.Seeds(f, "response", func(g frametest.Frame) {
		if i := slices.Index(keys, g.Key); i >= 0 {
			f.Add(uint8(i), uint8(g.Version), g.Bytes)
		}
	})

	s, err := New(Config{
		Bootstrap:       "127.0.0.1:0",
		Advertise:       "proxy.test",
		BrokerPortsBase: 65536,
		BrokerPorts:     anyPorts,
	})
	if err != nil {
		f.Fatal(err)
	}

	f.Cleanup(func() { s.Shutdown(context.Background()) })
	openThree(f, s)
	ports := map[int64]bool{-1: true}
	for id := range int32(4) {
		if r := s.node(id); r != nil {
			ports[int64(r.Advertised.Port)] = true
		}
	}

	f.Fuzz(func(t *testing.T, which, version uint8, frame []byte) {
		key := keys[int(which)%len(keys)]
		v := int16(version) % (max(0, codec.MaxVersion(key)) + 1)
		if len(frame) < 8 {
			return
		}

		x := exchange{key: key, version: v, flags: defaultResponseFlags(key, v), isTxnAck: version > 128}
		switch {
		case key == codec.KeyApiVersions:
			x.flags = flagFilterAPIVersions
		case isSASL(key):
			x.flags, x.sasl = flagSASL, &saslStep{mechanism: "PLAIN"}
		case x.flags == 0 && key != keyDraftTxn && key != codec.KeyAddRaftVoter:
			return // passes unread
		}

		out, err := through(s, x, slices.Clone(frame))
		if err != nil {
			if !errors.Is(err, errUnreadableResponse) {
				t.Fatal(err)
			}
			return
		}
		checkAddresses(t, key, v, frame, out, ports)
	})
}

func checkAddresses(t *testing.T, key, version int16, frame, out []byte, ports map[int64]bool) {
	m := kmsg.ResponseForKey(key)
	if m == nil || !frames.HasBrokerAddresses(key, version) {
		return
	}

	m.SetVersion(version)
	body, err := frames.ResponseBodyOffset(frame, key, version)
	if err != nil || m.ReadFrom(frame[body:]) != nil {
		return
	}

	var hosts []string
	hostsOf(reflect.ValueOf(m), func(h, _ reflect.Value) {
		hosts = append(hosts, h.String())
		h.SetString("")
	})

	rest := m.AppendTo(slices.Clone(frame[:body]))
	for _, h := range hosts {
		// binary text may appear in the result by chance
		text := !strings.ContainsFunc(h, func(r rune) bool { return r < '!' || r > '~' })
		if text && len(h) > 2 && !strings.Contains("proxy.test", h) && !bytes.Contains(rest, []byte(h)) &&
			bytes.Contains(out, []byte(h)) {
			t.Fatalf("host %q got through in %q", h, out)
		}
	}

	m = kmsg.ResponseForKey(key)
	m.SetVersion(version)
	if m.ReadFrom(out[body:]) != nil {
		t.Fatalf("kmsg cannot read %x, made of %x", out, frame)
	}

	hostsOf(reflect.ValueOf(m), func(h, p reflect.Value) {
		if h.String() != "" && (h.String() != "proxy.test" || !ports[p.Int()]) {
			t.Fatalf("%s:%d got through", h, p.Int())
		}
	})
}
