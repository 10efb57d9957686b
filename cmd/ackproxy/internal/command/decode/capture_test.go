package decode

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// recorder writes a conversation between a client and a broker as a capture.
type recorder struct {
	t   *testing.T
	out bytes.Buffer
	w   *pcapgo.Writer
	seq [2]uint32
	at  time.Time
}

func record(t *testing.T, handshake bool) *recorder {
	r := &recorder{t: t, seq: [2]uint32{1000, 2000}, at: time.Date(2026, 11, 29, 12, 0, 0, 0, time.UTC)}
	r.w = pcapgo.NewWriter(&r.out)
	if err := r.w.WriteFileHeader(1<<18, layers.LinkTypeEthernet); err != nil {
		t.Fatal(err)
	}
	if handshake {
		r.packet(0, true, nil)
		r.packet(1, true, nil)
	}
	return r
}

// packet adds a packet from the client (0) or the broker (1).
func (r *recorder) packet(from int, syn bool, data []byte) {
	r.t.Helper()
	ports := [2]layers.TCPPort{50001, 9092}
	ips := [2]net.IP{{10, 0, 0, 1}, {10, 0, 0, 2}}

	ip := &layers.IPv4{Version: 4, TTL: 64, Protocol: layers.IPProtocolTCP, SrcIP: ips[from], DstIP: ips[1-from]}
	tcp := &layers.TCP{SrcPort: ports[from], DstPort: ports[1-from], Seq: r.seq[from], SYN: syn, ACK: from == 1 || !syn}
	if err := tcp.SetNetworkLayerForChecksum(ip); err != nil {
		r.t.Fatal(err)
	}

	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	buf := gopacket.NewSerializeBuffer()
	err := gopacket.SerializeLayers(buf, gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true},
		&layers.Ethernet{
			SrcMAC:       mac,
			DstMAC:       mac,
			EthernetType: layers.EthernetTypeIPv4,
		}, ip, tcp, gopacket.Payload(data))
	if err != nil {
		r.t.Fatal(err)
	}

	r.seq[from] += uint32(len(data))
	if syn {
		r.seq[from]++
	}

	r.at = r.at.Add(time.Millisecond)
	b := buf.Bytes()
	if err := r.w.WritePacket(gopacket.CaptureInfo{
		Timestamp:     r.at,
		CaptureLength: len(b),
		Length:        len(b),
	}, b); err != nil {
		r.t.Fatal(err)
	}
}

func (r *recorder) client(data []byte) { r.packet(0, false, data) }

func (r *recorder) broker(data []byte) { r.packet(1, false, data) }

// request returns a frame with a request header of version 1.
func request(key, version int16, id int32, body string) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 4), uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = binary.BigEndian.AppendUint32(b, uint32(id))
	b = append(append(b, 0, 1, 'c'), body...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

func response(id int32, body string) []byte {
	b := append(binary.BigEndian.AppendUint32(make([]byte, 4), uint32(id)), body...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

// A connection with TLS is not an error. decode says once for each direction that it cannot read the data, even if the
// capture starts late.
func TestCaptureOfTLS(t *testing.T) {
	for name, first := range map[string][2]string{
		"from the start": {"\x16\x03\x01\x01\x28\x01\x00\x01", "\x16\x03\x03\x00\x7a\x02\x00\x00"},
		"later":          {"\x17\x03\x03\x00\x20 what was", "\x17\x03\x03\x00\x20 encrypted"},
	} {
		r := record(t, true)
		r.client([]byte(first[0]))
		r.broker([]byte(first[1]))
		r.client([]byte("more of it"))

		status, o := clitest.DecodeJSON(t, r.out.Bytes())
		if status != 0 || len(o) != 2 {
			t.Fatalf("%s: got status %d and %+v, want 0 and 2 frames", name, status, o)
		}

		for _, one := range o {
			if one.Decode != "opaque" || !strings.Contains(one.Note, "TLS") || one.Error != nil {
				t.Errorf("%s: got %+v, want an opaque frame with a note about TLS", name, one)
			}
		}
	}
}

// Requests and answers are matched by correlation id, however the frames are split into packets.
func TestCapture(t *testing.T) {
	all := clitest.Golden(t)
	fetch, fetched := all["k440_share_fetch_open_req"], all["k440_share_fetch_open_resp"]
	ack, acked := all["share_ack_req_v2_unknown_tags"], all["share_ack_resp_v2_unknown_tags"]
	for name, handshake := range map[string]bool{"with the handshake": true, "without the handshake": false} {
		t.Run(name, func(t *testing.T) {
			r := record(t, handshake)
			both := append(fetch.Bytes(t), ack.Bytes(t)...)
			r.client(both[:30])
			r.client(both[30:])
			answer := fetched.Bytes(t)
			r.broker(answer[:100])
			r.broker(append(answer[100:], acked.Bytes(t)...))

			status, o := clitest.DecodeJSON(t, r.out.Bytes())
			if status != 0 || len(o) != 4 {
				t.Fatalf("got status %d and %+v, want 0 and 4 frames", status, o)
			}

			for i, want := range []clitest.Vector{fetch, ack, fetched, acked} {
				if o[i].Kind != want.Kind || o[i].Decode != "exact" || *o[i].API != want.API ||
					*o[i].APIVersion != want.APIVersion {
					t.Errorf("%d: %+v, want %s", i, o[i], want.Name)
				}
				if o[i].Connection != "10.0.0.1:50001 > 10.0.0.2:9092" ||
					!strings.HasPrefix(o[i].Time, "2026-11-29T12:00:00.00") {
					t.Errorf("frame %d: got %s at %s, want the connection and time of the capture",
						i, o[i].Connection, o[i].Time)
				}
			}

			if o[1].Offset != int64(len(fetch.Bytes(t))) || o[3].Offset != int64(len(answer)) {
				t.Errorf("offsets of the second frames: got %d and %d, want the sizes of the first frames",
					o[1].Offset, o[3].Offset)
			}
		})
	}
}

// Without a handshake, the first bytes decide which side is the client.
func TestLooksLikeRequest(t *testing.T) {
	for name, v := range clitest.Golden(t) {
		want := v.Kind == "request"
		if h, ok := v.Header.(map[string]any); ok && h["ClientId"] == "" || name == "bad_client_id_length" ||
			name == "bad_negative_size" {
			want = false // not distinguishable from an answer, or not a frame
		}
		if got := looksLikeRequest(v.Bytes(t), 95); got != want {
			t.Errorf("looksLikeRequest(%s): got %v, want %v", name, got, want)
		}
	}

	for id := range int32(100) { // small correlation ids look like versions of Produce
		if looksLikeRequest(response(id, "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01"), 0) {
			t.Errorf("a response with id %d is taken for a request", id)
		}
	}
}

// The answer to a request with key 80 is decoded as the same API.
func TestCaptureKey80(t *testing.T) {
	all := clitest.Golden(t)
	r := record(t, true)
	r.client(all["add_raft_voter_req_v0"].Bytes(t))
	r.broker(all["add_raft_voter_resp_v0"].Bytes(t))
	r.client(all["txn_share_ack_req_v0_key80"].Bytes(t))
	r.broker(all["txn_share_ack_resp_v0_ok"].Bytes(t))

	status, o := clitest.DecodeJSON(t, r.out.Bytes(), "--txn-api-key", "80")
	if status != 0 || len(o) != 4 {
		t.Fatalf("got status %d and %+v, want 0 and 4 frames", status, o)
	}

	for i, want := range []string{"AddRaftVoter", "AddRaftVoter", "TxnShareAcknowledge", "TxnShareAcknowledge"} {
		if *o[i].API != want || o[i].Decode != "exact" {
			t.Errorf("%d: %s %s, want %s", i, *o[i].API, o[i].Decode, want)
		}
	}
}

// The capture lacks a request and some bytes, and cuts off a frame.
func TestCaptureGaps(t *testing.T) {
	all := clitest.Golden(t)
	ack := all["share_ack_req_v1_reject_range"].Bytes(t)
	r := record(t, true)
	r.broker(response(77, "\x00\x00"))
	r.client(ack[:50])
	r.seq[0] += 9 // missing bytes
	r.client(ack)
	r.client(ack[:20])

	status, o := clitest.DecodeJSON(t, r.out.Bytes())
	if status != 1 || len(o) != 4 {
		t.Fatalf("got status %d and %+v, want 1 and 4 frames", status, o)
	}
	if o[0].Decode != "opaque" || o[0].API != nil || o[0].Note == "" {
		t.Errorf("frame 0: got %+v, want opaque, with a note and no API", o[0])
	}
	if o[1].Decode != "anomalous" || o[1].FrameBytes != 50 ||
		!strings.Contains(o[1].Error.Reason, "the capture lacks 9 bytes") {
		t.Errorf("frame 1: got %+v, want 50 anomalous bytes before a gap of 9", o[1])
	}
	if o[2].Decode != "exact" || o[2].Offset != 59 {
		t.Errorf("frame 2: got %+v, want exact at offset 59", o[2])
	}

	if o[3].Decode != "anomalous" || o[3].FrameBytes != 20 {
		t.Errorf("frame 3: got %+v, want 20 anomalous bytes", o[3])
	}
	if status := clitest.Execute([]string{"decode", "--response", "--api-key", "79", "--api-version", "1"},
		bytes.NewReader(r.out.Bytes()), new(bytes.Buffer), new(bytes.Buffer)); status != cli.StatusUsage {
		t.Errorf("--response with a capture: got status %d, want a usage error", status)
	}
}

// Secrets never appear in the output, with every form of SASL.
func TestSASLIsHidden(t *testing.T) {
	const secret = "\x00alice\x00hunter2-hunter2"
	token := append(binary.BigEndian.AppendUint32(nil, uint32(len(secret))), secret...)
	ack := clitest.Golden(t)["share_ack_req_v1_reject_range"]
	mechanism := func(m string) string { return string([]byte{0, byte(len(m))}) + m }
	for name, c := range map[string]struct {
		frames [][]byte // alternating between client and broker
		shown  int      // number of objects that are not hidden
	}{
		"v1": {
			[][]byte{request(17, 1, 1, mechanism("PLAIN")), response(1, "\x00\x00\x00\x00\x00\x00"),
				request(36, 0, 2, "\x00\x00\x00\x16"+secret), response(2, "\x00\x00\xff\xff\x00\x00\x00\x16"+secret),
				ack.Bytes(t)},
			5,
		},
		"v0 PLAIN": {
			[][]byte{request(17, 0, 1, mechanism("PLAIN")), response(1, "\x00\x00\x00\x00\x00\x00"), token, token,
				ack.Bytes(t)},
			3,
		},
		"v0 SCRAM": {
			[][]byte{request(17, 0, 1, mechanism("SCRAM-SHA-256")), response(1, "\x00\x00\x00\x00\x00\x00"), token,
				token, token, token, ack.Bytes(t)},
			3,
		},
		"v0 another": {
			[][]byte{request(17, 0, 1, mechanism("OAUTHBEARER")), response(1, "\x00\x00\x00\x00\x00\x00"), token, token,
				token, token, token},
			2,
		},
		"v0 refused": {
			[][]byte{request(17, 0, 1, mechanism("PLAIN")), response(1, "\x00\x21\x00\x00\x00\x00"), ack.Bytes(t)},
			3,
		},
		"Kerberos of Kafka 0.9": {[][]byte{response(0x60000000, secret), response(0x60000000, secret)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := record(t, true)
			var requests []byte
			for i, f := range c.frames {
				r.packet(i%2, false, f)
				if i%2 == 0 {
					requests = append(requests, f...)
				}
			}

			status, objects := clitest.DecodeJSON(t, r.out.Bytes())
			shown := 0
			for _, o := range objects {
				if o.Header != nil {
					shown++
				}
			}

			if status != 0 || len(objects) != len(c.frames) || shown != c.shown {
				t.Errorf("status %d, %d objects, %d shown, want %d and %d: %+v",
					status, len(objects), shown, len(c.frames), c.shown, objects)
			}

			for _, in := range [][]byte{r.out.Bytes(), requests} {
				for _, format := range []string{"json", "text"} {
					var out, errs bytes.Buffer
					clitest.Execute([]string{"decode", "--payloads", "-o", format}, bytes.NewReader(in), &out, &errs)
					for _, s := range []string{"alice", "hunter", hex.EncodeToString([]byte("hunter")), "29292"} {
						if strings.Contains(out.String()+errs.String(), s) {
							t.Errorf("the output leaks %q:\n%s", s, out.String())
						}
					}
				}
			}
		})
	}

	var out bytes.Buffer
	answers := append(response(1, "\x00\x00\x00\x00\x00\x00"), token...)
	clitest.Execute([]string{"decode", "--response", "--api-key", "17", "--api-version", "0"},
		bytes.NewReader(answers), &out, &out)

	if !strings.Contains(out.String(), "a SASL token, not shown") || strings.Contains(out.String(), "6382697") {
		t.Errorf("want the SASL token hidden, got\n%s", out.String())
	}
}
