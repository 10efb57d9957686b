package logtest

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Long has logs in which something happens n times to the offset 0, once a second.
var Long = map[string]func(n int) []string{
	"renewals":    func(n int) []string { return buildRenewalLog(n, func(int) bool { return false }) },
	"one refusal": func(n int) []string { return buildRenewalLog(n, func(i int) bool { return i == n/2 }) },
	"alternation": func(n int) []string { return buildRenewalLog(n, func(i int) bool { return i%2 == 1 }) },
	"deliveries": func(n int) []string { // the group is reset again and again
		return buildRepeatedLog(n, func(p *Consumer, i int) {
			p.Deliver(float64(i), 0, 0, i%4+1).Ack(float64(i)+0.5, event.AckRelease, Accepted)
		})
	},
	"one count": func(n int) []string {
		return buildRepeatedLog(n, func(p *Consumer, i int) {
			p.Deliver(float64(i), 0, 0, 1).Lapse(float64(i)+0.5, event.ReasonLeaderChanged)
		})
	},
	"no ends": func(n int) []string {
		return buildRepeatedLog(n, func(p *Consumer, i int) { p.Deliver(float64(i), 0, 0, i+1) })
	},
	"late responses": func(n int) []string { // each delivery seems to belong before all earlier ones
		return buildRepeatedLog(n, func(p *Consumer, i int) { p.Deliver(float64(i)/float64(n), 0, 0, (n-i)%30_000+1) })
	},
	"many proxies": func(n int) []string {
		var lines []string
		for i := range n {
			p := Sidecar(fmt.Sprint("p", i))
			p.Deliver(float64(i), 0, 0, 1).Ack(float64(i)+0.5, event.AckAccept, Accepted)
			lines = append(lines, p.Written()...)
		}
		return lines
	},
}

func buildRepeatedLog(n int, write func(p *Consumer, i int)) []string {
	p := Sidecar("a")
	for i := range n {
		write(p, i)
	}
	return p.Written()
}

func buildRenewalLog(n int, refused func(i int) bool) []string {
	p := Sidecar("a")
	d := p.Deliver(0, 0, 0, 1)
	for i := 1; i <= n; i++ {
		verdict := Accepted
		if refused(i) {
			verdict = Refused
		}
		d.RenewAt(float64(i), verdict)
	}
	return p.Written()
}
