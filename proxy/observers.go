package proxy

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/policy"
)

// unlistedPolicies returns the policies of the chain that are not in Observers.
func (c *Config) unlistedPolicies() []policy.Policy {
	listed := implementing[policy.Policy](c.Observers)
	return slices.DeleteFunc(c.Policies.Policies(), func(p policy.Policy) bool {
		// Names are unique in a chain, and not every policy can be compared with ==.
		return slices.ContainsFunc(listed, func(other policy.Policy) bool { return other.Name() == p.Name() })
	})
}

// allObservers returns the unlisted policies that want outcomes, followed by Observers.
func (c *Config) allObservers() []policy.Observer {
	unlisted := implementing[policy.Observer](c.unlistedPolicies())
	unlisted = slices.DeleteFunc(unlisted, func(observer policy.Observer) bool {
		optional, isOptional := observer.(chainhook.OptionalObserver)
		return isOptional && !optional.Observes()
	})
	return append(unlisted, c.Observers...)
}

// checkWritersOfDeadLetters refuses a writer that only observes, because every Reject would pass it.
func (c *Config) checkWritersOfDeadLetters() error {
	for _, observer := range implementing[policy.Policy](c.Observers) {
		standsForIt := func(p policy.Policy) bool { return p.Name() == observer.Name() || p.Traits().WritesDeadLetters }
		if observer.Traits().WritesDeadLetters && !slices.ContainsFunc(c.Policies.Policies(), standsForIt) {
			return fmt.Errorf("the observer %q writes dead letters, so it must be in the chain Config.Policies",
				observer.Name())
		}
	}
	return nil
}

// attach connects the policies and observers with the server and with each other.
func (s *Server) attach() error {
	parts := slices.Concat(implementing[any](s.cfg.unlistedPolicies()), implementing[any](s.cfg.Observers))
	auditLogs := implementing[wiring.DeadLetterLog](parts)
	limitReaders := implementing[wiring.DeliveryLimitReader](parts)

	host := policy.Host{
		TopicName:        s.TopicName,
		ExpectsTopicName: s.ExpectsTopicName,
		DeadLettered: func(report policy.DeadLetterReport) {
			for _, auditLog := range auditLogs {
				auditLog.DeadLettered(report)
			}
		},
		DeliveryLimit: func(group string) (limit int, known bool) {
			for _, reader := range limitReaders {
				if limit, known = reader.DeliveryLimit(group); known {
					return limit, true
				}
			}
			return 0, false
		},
	}

	if !s.cfg.Wiring.HasDeliveryLimits {
		s.deliveryLimits = &policy.DeliveryLimits{Broker: host.DeliveryLimit}
	}
	if open := s.cfg.Wiring.BeforeAttach; open != nil {
		if err := open(host); err != nil {
			return err
		}
	}
	for _, attacher := range implementing[policy.Attacher](parts) {
		attacher.Attach(host)
	}
	return nil
}

// implementing returns the parts that implement the interface T.
func implementing[T, Part any](parts []Part) (found []T) {
	for _, part := range parts {
		if implementation, ok := any(part).(T); ok {
			found = append(found, implementation)
		}
	}
	return found
}
