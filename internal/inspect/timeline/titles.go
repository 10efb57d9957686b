package timeline

import (
	"cmp"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file has the words for rows. Their names and details are values that scripts depend on, so they stay as they
// are.

// The details of MedianResponse and LongestResponse.
const (
	WithPolicies = "with policies"
	WithFetch    = "with a fetch"
	EmptyFetch   = "empty fetch"
)

// LeftWithoutClose is the detail of MembersLeft for members that have not closed their share session.
const LeftWithoutClose = "without a close"

var measureTitles = map[*Measure]string{
	Paused:          "seconds with deliveries paused",
	Limited:         "seconds limited",
	Arrived:         "arrived in the topic",
	LockEnded:       "not acknowledged",
	LastDelivery:    "reached delivery limit",
	Policy:          "policy action",
	MembersLeft:     "members that left",
	Lock:            "lock duration, ms",
	MedianResponse:  "median ack response, ms",
	LongestResponse: "longest ack response, ms",
	Proxy:           "proxy events",
}

type measureDetail struct {
	measure *Measure
	detail  string
}

var rowTitles = map[measureDetail]string{
	{measure: Lag, detail: LagNow}:                        "lag now",
	{measure: Lag, detail: LagBeyondLog}:                  "lag (estimated minimum)",
	{measure: LockEnded, detail: event.ReasonLockTimeout}: "lock expired",
	{measure: MedianResponse, detail: WithFetch}:          "median response to fetches with acks, ms",
	{measure: MedianResponse, detail: WithPolicies}:       "median ack response if a policy acted, ms",
	{measure: Proxy, detail: event.KindRules}:             "proxy loaded its rules",
	{measure: Proxy, detail: event.KindStart}:             "proxy started",
	{measure: Proxy, detail: event.KindStop}:              "proxy stopped",
	{measure: MembersLeft, detail: LeftWithoutClose}:      "members that left without closing their session",
	{measure: LongestResponse, detail: EmptyFetch}:        "slowest response to an empty fetch, ms",
}

// title returns the name and the detail of a row for a person.
func (r *Row) title() string {
	if title, ok := rowTitles[measureDetail{measure: r.measure, detail: r.Detail}]; ok {
		return title
	}

	name := cmp.Or(measureTitles[r.measure], r.Name)
	switch {
	case r.Detail == "":
		return name
	case r.measure == LockEnded:
		return name + ": " + strings.ReplaceAll(r.Detail, "_", " ")
	}
	return name + ": " + r.Detail
}
