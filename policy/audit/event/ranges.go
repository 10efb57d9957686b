package event

// Find returns the range with this offset.
func Find(ranges []Delivery, offset int64) (Delivery, bool) {
	for _, r := range ranges {
		if int64(r.First) <= offset && offset <= int64(r.Last) {
			return r, true
		}
	}
	return Delivery{}, false
}

// Types returns how the client acknowledged an offset, and what the broker received. Empty means not at all.
func (a *Ack) Types(offset int64) (asked, sent string) {
	asked = ackTypeAtOffset(a.Asked, offset)
	if a.Forwarded.Same {
		return asked, asked
	}
	return asked, ackTypeAtOffset(a.Forwarded.Ranges, offset)
}

func ackTypeAtOffset(ranges []Range, offset int64) string {
	for i := range ranges {
		r := &ranges[i]
		applies := !r.Superseded && r.Type != ""
		if applies && int64(r.First) <= offset && offset <= int64(r.Last) {
			return r.Type
		}
	}
	return ""
}

// LostEvents returns how many events a gap, skipped or missed event reports.
func (c *Control) LostEvents() uint64 {
	n := c.Lines + c.Outcomes
	for _, count := range c.Lost {
		n += count
	}
	return n
}

// Expired reports whether the lock of one of the lease's ranges had expired. A proxy waits two seconds before it gives
// that as the reason, so a redelivery or the end of the connection may come first.
func (l *Lease) Expired(r Delivery) bool {
	const transitMs = 500 // the broker starts a lock before the proxy sees the delivery
	switch {
	case l.Reason == ReasonLockTimeout:
		return true
	case r.LockMs == nil || l.Reason == ReasonLeaderChanged || l.Reason == ReasonReleased:
		return false
	case l.Reason == ReasonRedelivered:
		return r.HeldMs >= *r.LockMs-transitMs
	}
	return r.HeldMs >= *r.LockMs
}
