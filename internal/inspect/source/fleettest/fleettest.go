// Package fleettest simulates the audit logs of many proxies, for tests and benchmarks.
package fleettest

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// Proxy writes the lines of one sidecar with one member. Times and durations vary as they do in real lines, so that
// they compress no better.
type Proxy struct {
	Name, Group, Topic string
	Partition          int32
	Unnamed            bool // the lines have only the id of the topic
	Now                time.Time
	Restarts           int // makes the id of the stream differ

	seq uint64
}

// Stream returns the id of the proxy's stream.
func (p *Proxy) Stream() string { return fmt.Sprintf("%s/%08x", p.Name, 0x0a1b2c3d+p.Restarts) }

// TopicID returns the id of the topic.
func (p *Proxy) TopicID() string { return id(p.Topic) }

func id(name string) string {
	h := fnv.New64a()
	h.Write([]byte(name))
	return fmt.Sprintf("%021dA", h.Sum64())
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

// header appends the start of the next line, up to its number.
func (p *Proxy) header(dst []byte, typ string) []byte {
	p.seq++
	var millis [10]byte
	for i := range millis {
		millis[i] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[p.Now.UnixMilli()>>(45-5*i)&31]
	}
	return fmt.Appendf(dst, `{"v":1,"type":"%s","id":"%s%016X","stream":{"id":"%s","seq":%d}`, typ, millis[:], p.seq, p.Stream(), p.seq)
}

func (p *Proxy) open(dst []byte, typ, times string) []byte {
	topic := `"` + p.Topic + `"`
	if p.Unnamed {
		topic = "null"
	}
	return fmt.Appendf(p.header(dst, typ), `,"time":{%s},"proxy":{"instance":"%s","version":"1.4.0","listener":"broker-2"},`+
		`"actor":{"principal":"User:orders-svc","principal_source":"sasl:SCRAM-SHA-512","verified_by":"broker","address":"127.0.0.1:51544","address_source":"socket",`+
		`"claimed":{"client_id":"consumer-1","software":"apache-kafka-java/4.4.0"},"member_id":"%s"},`+
		`"target":{"broker_id":2,"upstream":"kafka-2:9092","group":"%s","topic":%s,"topic_id":"%s","topic_name_from":"metadata-cache","partition":%d}`,
		times, p.Name, id(p.Name), p.Group, topic, p.TopicID(), p.Partition)
}

func (p *Proxy) advance(most time.Duration) time.Duration {
	if p.Now.IsZero() {
		p.Now = time.Now()
	}
	d := time.Duration(rand.NewPCG(p.seq, uint64(p.Partition)).Uint64() % uint64(most))
	p.Now = p.Now.Add(d)
	return d
}

// Acquire appends the line for a delivery. The delivery limit is 5.
func (p *Proxy) Acquire(dst []byte, first, last int64, count int) []byte {
	p.advance(time.Millisecond)
	limit := ""
	if count > 1 {
		limit = `,"delivery_limit":5,"limit_source":"broker"`
	}
	return fmt.Appendf(p.open(dst, "share.acquire", `"event":"`+stamp(p.Now)+`"`),
		`,"lease":{"connection":"c-17","ranges":[{"first":%d,"last":%d,"count":%d}],"records":%d%s,"lock_timeout_ms":30000}}`+"\n", first, last, count, last-first+1, limit)
}

// Settle appends the lines for a delivery, and for an acknowledgement of this type that the broker accepts.
func (p *Proxy) Settle(dst []byte, first, last int64, count int, typ string) []byte {
	dst = p.Acquire(dst, first, last, count)
	acquired := p.Now
	held := p.advance(70 * time.Millisecond)
	took := p.advance(9 * time.Millisecond)
	dst = p.open(dst, "share.ack", fmt.Sprintf(`"request":"%s","reply":"%s","took_ms":%.3f`, stamp(acquired.Add(held)), stamp(p.Now), took.Seconds()*1e3))
	return fmt.Appendf(dst, `,"request":{"api":"ShareFetch","carrier":"share_fetch","api_key":78,"api_version":2,"correlation_id":%d,"connection":"c-17","session_epoch":%d,`+
		`"closes_session":false,"renew_ack":false,"decode":"exact"},"ack":{"mode":"not_observable","delivery":[{"first":%d,"last":%d,"count":%d,"acquired":"%s","held_ms":%.3f,"lock_ms":30000.000}],`+
		`"asked":[{"first":%d,"last":%d,"type":"%s"}],"forwarded":"same","records":%d,"lock_timeout_ms":30000},`+
		`"verdict":{"state":"accepted","scope":"partition","answered_by":"broker","error_code":0,"error_name":"NONE","error_message":null},"anomalies":[]}`+"\n",
		p.seq/2+17, p.seq/2, first, last, count, stamp(acquired), held.Seconds()*1e3, first, last, typ, last-first+1)
}
