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
	asked = typeOf(a.Asked, offset)
	if a.Forwarded.Same {
		return asked, asked
	}
	return asked, typeOf(a.Forwarded.Ranges, offset)
}

func typeOf(ranges []Range, offset int64) string {
	for i := range ranges {
		if r := &ranges[i]; !r.Superseded && r.Type != "" && int64(r.First) <= offset && offset <= int64(r.Last) {
			return r.Type
		}
	}
	return ""
}

// LostEvents returns how many events a gap, skipped or missed event reports.
func (c *Control) LostEvents() uint64 {
	n := c.Lines + c.Outcomes
	for _, of := range c.Lost {
		n += of
	}
	return n
}
