package storytest

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Renew adds a Renew with a verdict, for a lock that the member has kept alive so far.
func (d Delivery) Renew(at float64, verdict string) {
	held := fmt.Sprintf(`{"first":%d,"last":%d,"count":%d,"acquired":%s,"held_ms":%.3f,"lock_ms":%.3f}`,
		d.First, d.Last, d.Count, d.Proxy.Time(d.At), (at-d.At)*1000, (at-d.At+Lock/2)*1000)
	asked := fmt.Sprintf(`{"first":%d,"last":%d,"type":"renew"}`, d.First, d.Last)
	d.Proxy.Line(event.TypeAck, at, fmt.Sprintf(`"ack":{"delivery":[%s],"asked":[%s],"forwarded":"same","lock_timeout_ms":%d},%s`,
		held, asked, Lock*1000, verdict))
}

// Long has logs in which something happens n times to the offset 0, once a second.
var Long = map[string]func(n int) []string{
	"renewals":    func(n int) []string { return renewals(n, func(int) bool { return false }) },
	"one refusal": func(n int) []string { return renewals(n, func(i int) bool { return i == n/2 }) },
	"alternation": func(n int) []string { return renewals(n, func(i int) bool { return i%2 == 1 }) },
	"deliveries": func(n int) []string { // the group is reset again and again
		return repeat(n, func(p *Proxy, i int) {
			p.Deliver(float64(i), 0, 0, i%4+1).Ack(float64(i)+0.5, event.AckRelease, Accepted)
		})
	},
	"one count": func(n int) []string {
		return repeat(n, func(p *Proxy, i int) {
			p.Deliver(float64(i), 0, 0, 1).Lapse(float64(i)+0.5, event.ReasonLeaderChanged)
		})
	},
	"no ends": func(n int) []string {
		return repeat(n, func(p *Proxy, i int) { p.Deliver(float64(i), 0, 0, i+1) })
	},
	"late responses": func(n int) []string { // each delivery seems to belong before all earlier ones
		return repeat(n, func(p *Proxy, i int) { p.Deliver(float64(i)/float64(n), 0, 0, (n-i)%30_000+1) })
	},
	"many proxies": func(n int) []string {
		var lines []string
		for i := range n {
			p := &Proxy{Name: fmt.Sprint("p", i)}
			p.Deliver(float64(i), 0, 0, 1).Ack(float64(i)+0.5, event.AckAccept, Accepted)
			lines = append(lines, p.Lines...)
		}
		return lines
	},
}

func repeat(n int, write func(p *Proxy, i int)) []string {
	p := &Proxy{Name: "a"}
	for i := range n {
		write(p, i)
	}
	return p.Lines
}

func renewals(n int, refused func(i int) bool) []string {
	p := &Proxy{Name: "a"}
	d := p.Deliver(0, 0, 0, 1)
	for i := 1; i <= n; i++ {
		verdict := Accepted
		if refused(i) {
			verdict = Refused
		}
		d.Renew(float64(i), verdict)
	}
	return p.Lines
}
