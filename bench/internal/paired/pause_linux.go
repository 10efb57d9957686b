package paired

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/stats"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
)

// measureRejectAfterPause compares a Reject after a pause with Rejects in a series, over TLS and SCRAM. A pause gives one
// sample per proxy, so each binary runs several times.
func (r *rig) measureRejectAfterPause() error {
	const copies = 3
	config, caFile, err := r.cluster.RelayTLS()
	if err != nil {
		return err
	}
	relay, err := r.startRelay(r.cluster.RelayedBootstrap(), distantRTT, config)
	if err != nil {
		return err
	}
	var routes []*route
	for range copies {
		proxies, err := r.startProxies(proxySetup{relay: relay, caFile: caFile})
		if err != nil {
			return err
		}
		routes = append(routes, proxies...)
	}
	if err := r.joinOwnTopics(routes); err != nil {
		return err
	}

	err = r.takeTurns(routes, 2, 9, func(rt *route, _ int) error {
		took, err := r.timeReject(rt)
		rt.addSample("series", milliseconds(took))
		return err
	})
	if err != nil {
		return err
	}
	if err := kafka.Sleep(r.ctx, r.Pause); err != nil {
		return err
	}

	fmt.Fprintf(r.Out, "\nOne Reject, RTT %v, in ms\n\n| route | in a series | after %v | ratio |\n|---|---|---|---|\n", distantRTT, r.Pause)
	for _, rt := range routes {
		took, err := r.timeReject(rt)
		if err != nil {
			return err
		}
		series := stats.Median(rt.samples["series"])
		fmt.Fprintf(r.Out, "| %s | %.0f | %.0f | %.2f |\n", rt.name, series, milliseconds(took), milliseconds(took)/series)
		time.Sleep(time.Second) // this proxy's read of the group's settings must not disturb the next route
	}
	return r.checkDeadLetters(routes)
}

func (r *rig) timeReject(rt *route) (time.Duration, error) {
	if _, err := r.timeDelivery(&rt.member); err != nil {
		return 0, err
	}
	return rt.timeAcknowledgement(policy.Reject)
}
