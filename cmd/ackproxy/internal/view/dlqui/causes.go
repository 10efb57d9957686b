package dlqui

import (
	"cmp"
	"context"
	"slices"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func (s *Server) listCauses(context.Context, string, struct{}) (*causesResult, error) {
	view := s.index.View()
	if view == nil {
		return nil, nil
	}

	result := &causesResult{
		Seen:        view.Seen,
		Topics:      append([]string{}, view.Topics...),
		Records:     view.Records,
		Causes:      []cause{},
		ChartStart:  view.ChartStart,
		StepSeconds: int(view.ChartStep.Seconds()),
	}
	for i := range view.Causes {
		if view.Causes[i].Records.Failed > 0 {
			result.Causes = append(result.Causes, newCause(&view.Causes[i]))
		}
	}

	slices.SortFunc(result.Causes, func(a, b cause) int {
		return cmp.Or(
			cmp.Compare(b.Records.Open, a.Records.Open),
			cmp.Compare(b.Records.Unconfirmed, a.Records.Unconfirmed),
			cmp.Compare(b.Records.Scheduled, a.Records.Scheduled),
			cmp.Compare(b.Records.Failed, a.Records.Failed),
			cmp.Compare(a.ID, b.ID),
		)
	})
	return result, nil
}

func newCause(c *redrive.Cause) cause {
	return cause{
		ID:       c.ID,
		Group:    cutLine(c.Group),
		Topic:    cutLine(c.Topic),
		Reason:   describeReason(c.Reason),
		Template: describeMessage(c.Template),
		Mixed:    c.Mixed,
		Records:  c.Records,
		Oldest:   c.Oldest,
		NextDue:  jsonTime(c.NextDue),
		Arrivals: c.Arrivals[:],
	}
}
