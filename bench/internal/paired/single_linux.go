package paired

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/stats"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	rejectEvery = 3
	// maxDisagreement is how many milliseconds two direct routes may differ by.
	maxDisagreement = 0.05
)

// measureSingleRecords prints what each route adds to a delivery, an Accept and a Reject, without a relay.
func (r *rig) measureSingleRecords() error {
	routes, err := r.startSingleRoutes()
	if err != nil {
		return err
	}
	if err := r.joinOwnTopics(routes); err != nil {
		return err
	}

	err = r.takeTurns(routes, r.Rounds/10, r.Rounds, func(rt *route, round int) error {
		took, err := r.timeDelivery(&rt.member)
		if err != nil {
			return err
		}
		rt.addSample("delivery", milliseconds(took))

		time.Sleep(time.Millisecond) // the broker and the proxy finish their work on the delivery
		name, ackType := "Accept", policy.Accept
		if round%rejectEvery == 0 {
			name, ackType = "Reject", policy.Reject
		}
		took, err = rt.timeAcknowledgement(ackType)
		rt.addSample(name, milliseconds(took))
		return err
	})
	if err != nil {
		return err
	}

	r.printAddedLatency(routes)
	for _, rt := range routes {
		if rt.emptyResponses > 0 {
			fmt.Fprintf(r.Out, "%s: %d fetches were repeated after an empty response\n", rt.name, rt.emptyResponses)
		}
	}
	return r.checkDeadLetters(routes)
}

// startSingleRoutes returns the two direct routes first.
func (r *rig) startSingleRoutes() ([]*route, error) {
	broker := r.cluster.Bootstrap()
	haproxy, err := r.startHAProxy(broker)
	if err != nil {
		return nil, err
	}
	proxies, err := r.startProxies(proxySetup{})
	if err != nil {
		return nil, err
	}

	path, checksum, err := gateway.Plugin(r.Dir)
	if err != nil {
		return nil, err
	}
	plugin := fmt.Sprintf("{name: example, timeout: 5s, config: {topic: other}, plugin: {path: %s, sha256: %q}},", path, checksum)
	withPlugin, err := r.startProxy("ackproxy, Go plugin", r.Program, proxySetup{plugin: plugin})
	if err != nil {
		return nil, err
	}

	direct := []*route{{name: "direct", address: broker}, {name: "direct again", address: broker}, haproxy}
	return slices.Concat(direct, proxies, []*route{withPlugin}), nil
}

func (r *rig) printAddedLatency(routes []*route) {
	fmt.Fprint(r.Out, "\nSingle records, in ms\n\n| request | route | added | median | p99 |\n|---|---|---|---|---|\n")
	for _, request := range []string{"delivery", "Accept", "Reject"} {
		for i, rt := range routes {
			times := rt.samples[request]
			var differences []float64
			for round, direct := range routes[0].samples[request] {
				differences = append(differences, times[round]-direct)
			}
			added := stats.Median(differences)

			warning := ""
			if i == 1 && math.Abs(added) > maxDisagreement {
				warning = " IMPRECISE"
			}
			p99 := slices.Sorted(slices.Values(times))[len(times)*99/100]
			fmt.Fprintf(r.Out, "| %s | %s | %.3f%s | %.2f | %.1f |\n", request, rt.name, added, warning, stats.Median(times), p99)
		}
	}
}
