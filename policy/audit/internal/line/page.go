package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

// ackLineRanges has what one line says about ranges: what was asked, what was forwarded instead, and which policy
// edited what.
type ackLineRanges struct {
	asked, forwarded jsonBuffer
	edits            []policyEdit
	records          int64
	size             int // bytes of all lists
}

// policyEdit is an element of "policy": the ranges that one policy edited for one reason.
type policyEdit struct {
	editKind
	ranges jsonBuffer
}

type editKind struct {
	policy, reason, rule string
	cause                policy.Cause
	action               join.Edit
}

// ackLineSplitter distributes the ranges of an event over its lines.
type ackLineSplitter struct {
	pages []ackLineRanges

	// The current range, in the form of each list. forwarded and edited are empty if their list does not get it.
	asked, forwarded, edited jsonBuffer
	edit                     policyEdit // the element of "policy" that gets edited, without ranges
}

// splitIntoLines returns at least one page. Each has at most maxBytes, or a single range.
func (s *ackLineSplitter) splitIntoLines(a *join.Ack, maxBytes int) []ackLineRanges {
	if cap(s.pages) > 16 {
		s.pages = nil
	}

	s.pages = s.pages[:0]
	commas := 1
	if len(a.Ranges) > 0 && a.Ranges[len(a.Ranges)-1].Piece != nil {
		commas = 3 // one for each list
	} else {
		maxBytes++ // the first range needs no comma
	}

	current := s.addLine()
	if commas == 1 && current.tryFillWithUneditedRanges(a.Ranges, maxBytes) {
		return s.pages
	}

	for i := range a.Ranges {
		r := &a.Ranges[i]
		s.formatCurrentRange(r, a.Changed)
		size := s.formattedRangeBytesOn(current) + commas
		if current.size > 0 && current.size+size > maxBytes {
			current = s.addLine()
			size = s.formattedRangeBytesOn(current) + commas
		}

		s.appendFormattedRangeTo(current)
		current.size += size
		if r.Applies() {
			current.records = join.SaturatingAdd(current.records, r.Records())
		}
	}

	return s.pages
}

// tryFillWithUneditedRanges puts ranges that no policy has edited on an empty page. If they do not fit, it leaves the
// page empty.
func (a *ackLineRanges) tryFillWithUneditedRanges(ranges []join.Range, maxBytes int) (fits bool) {
	var records int64
	for i := range ranges {
		r := &ranges[i]
		a.asked.writeCommaUnlessFirst(0)
		a.asked.writeAckRange(r)
		if a.asked.len() >= maxBytes {
			a.asked.truncate(0)
			return false
		}
		if r.Applies() {
			records = join.SaturatingAdd(records, r.Records())
		}
	}

	a.records = records
	return true
}

func (s *ackLineSplitter) addLine() *ackLineRanges {
	s.pages = slices.Grow(s.pages, 1)[:len(s.pages)+1]
	added := &s.pages[len(s.pages)-1]
	added.asked.truncate(0)
	added.forwarded.truncate(0)
	added.edits = added.edits[:0]
	added.records = 0
	added.size = 0
	return added
}

// formatCurrentRange makes r the current range. listsForwarded says that the line has its own list of what was
// forwarded.
func (s *ackLineSplitter) formatCurrentRange(r *join.Range, listsForwarded bool) {
	s.asked.truncate(0)
	s.forwarded.truncate(0)
	s.edited.truncate(0)
	s.asked.writeAckRange(r)

	if r.Piece != nil && listsForwarded {
		s.forwarded.writeAckRange(&join.Range{Span: join.Span{First: r.First, Last: r.Last, Type: r.Piece.Forwarded}})
	}

	if action, edited := r.Edit(); edited {
		s.edit = policyEdit{editKind: editKind{
			policy: r.Piece.Policy,
			reason: r.Piece.Reason,
			rule:   r.Piece.Rule,
			cause:  r.Piece.Cause,
			action: action,
		}}
		s.edited.writeEditedRange(r.Piece)
	}
}

// formattedRangeBytesOn returns how many bytes the current range would add to a page, without commas.
func (s *ackLineSplitter) formattedRangeBytesOn(to *ackLineRanges) int {
	size := s.asked.len() + s.forwarded.len() + s.edited.len()
	if s.edited.len() > 0 && to.findEditOfSameKind(&s.edit) == nil {
		var empty jsonBuffer
		empty.writeEditAction(&s.edit)
		size += empty.len()
	}
	return size
}

func (s *ackLineSplitter) appendFormattedRangeTo(to *ackLineRanges) {
	to.asked.writeListElement(s.asked.b)
	to.forwarded.writeListElement(s.forwarded.b)
	if s.edited.len() == 0 {
		return
	}
	e := to.findEditOfSameKind(&s.edit)
	if e == nil {
		to.edits = append(to.edits, s.edit)
		e = &to.edits[len(to.edits)-1]
	}
	e.ranges.writeListElement(s.edited.b)
}

// findEditOfSameKind returns the page's edit of the same kind, or nil. It searches from the end, because
// adjacent ranges mostly belong to the same edit.
func (a *ackLineRanges) findEditOfSameKind(like *policyEdit) *policyEdit {
	for i := len(a.edits) - 1; i >= 0; i-- {
		if e := &a.edits[i]; e.editKind == like.editKind {
			return e
		}
	}
	return nil
}

// writeListElement appends json to a buffer that holds nothing but a list, unless json is empty.
func (b *jsonBuffer) writeListElement(json []byte) {
	if len(json) > 0 {
		b.writeCommaUnlessFirst(0)
		b.writeRawBytes(json)
	}
}

// rangeEnds has the end of a usual range, by its type.
var rangeEnds = func() (ends [policy.Renew + 1]string) {
	for typ := range ends {
		ends[typ] = `,"type":"` + join.TypeName(int8(typ)) + `"}`
	}
	return ends
}()

// writeAckRange appends one element of ack.asked or ack.forwarded.
func (b *jsonBuffer) writeAckRange(r *join.Range) {
	b.writeOffset(`{"first":`, r.First)
	b.writeOffset(`,"last":`, r.Last)
	if !r.Malformed && !r.Superseded && uint(r.Type) < uint(len(rangeEnds)) {
		b.writeRaw(rangeEnds[r.Type])
		return
	}

	switch {
	case !r.Malformed:
		b.writeUnescapedString(`,"type":`, join.TypeName(r.Type))
	case len(r.Types) == 0:
		b.writeNull(`,"type":`)
	default:
		b.writeRaw(`,"types":[`)
		start := b.len()
		for _, t := range r.Types[:min(len(r.Types), join.MaxTypes)] {
			b.writeCommaUnlessFirst(start)
			b.writeUnescapedString("", join.TypeName(int8(t)))
		}
		b.writeInt(`],"types_count":`, int64(len(r.Types)))
	}

	if r.Superseded {
		b.writeRaw(`,"superseded":true`)
	}
	b.writeRaw("}")
}

// writeEditedRange appends the range of a piece as the field "policy" shows it.
func (b *jsonBuffer) writeEditedRange(p *policy.Piece) {
	b.writeOffset(`{"first":`, p.First)
	b.writeOffset(`,"last":`, p.Last)
	b.writeUnescapedString(`,"from":`, join.TypeName(p.Asked))
	if !p.Withheld {
		b.writeUnescapedString(`,"to":`, join.TypeName(p.Forwarded))
	}
	b.writeRaw("}")
}

// writeEditAction appends an element of "policy", with a comma in front.
func (b *jsonBuffer) writeEditAction(e *policyEdit) {
	b.writeShortString(`,{"name":`, e.policy)
	b.writeUnescapedString(`,"action":`, join.EditNames[e.action])
	b.writeRaw(`,"ranges":[`)
	b.writeRawBytes(e.ranges.b)
	if e.reason == "" {
		b.writeNull(`],"reason":`)
	} else {
		b.writeShortString(`],"reason":`, e.reason)
	}
	b.writeCauseAndRules(e.cause.String(), e.rule)
	b.writeRaw("}")
}
