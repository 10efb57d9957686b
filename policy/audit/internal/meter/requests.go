package meter

import (
	"cmp"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// requestErrors has a limit of its own, so that refused groups cannot replace the series of those that get records.
type requestErrors struct {
	vec    *prometheus.CounterVec
	recent *simplelru.LRU[[3]string, struct{}] // the labels of confirmed groups
}

func newRequestErrors(r *Registry, maxSeries int) requestErrors {
	vec := r.Counter("ackproxy_share_request_errors_total",
		"Broker errors for ShareFetch (one per partition), ShareGroupHeartbeat and FindCoordinator. Updated every 10 seconds.",
		"group", "api", "error")
	vec.WithLabelValues(metriclabel.Unconfirmed, codec.Name(codec.KeyFindCoordinator),
		kerr.GroupAuthorizationFailed.Message)
	// the size is valid
	recent, _ := simplelru.NewLRU(maxSeries, func(labels [3]string, _ struct{}) { vec.DeleteLabelValues(labels[:]...) })
	return requestErrors{vec: vec, recent: recent}
}

func (e requestErrors) countErrors(r *record.Record) {
	c := &r.Requests
	if c.Code == 0 {
		return
	}
	labels := [3]string{metriclabel.Unconfirmed, codec.Name(c.API), cmp.Or(join.ErrorName(c.Code), otherLabel)}
	if c.Confirmed {
		labels[0] = metriclabel.Of(string(r.Actor.Group))
		e.recent.Add(labels, struct{}{})
	}
	e.vec.WithLabelValues(labels[:]...).Add(float64(c.Responses))
}
