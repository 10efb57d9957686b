package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

// page has what one line says about ranges: what was asked, what was forwarded instead, and which policy edited what.
type page struct {
	asked, forwarded jsonBuffer
	edits            []edit
	records          int64
	size             int // bytes of all lists
}

// edit is an element of "policy": the ranges that one policy edited for one reason.
type edit struct {
	editKind
	ranges jsonBuffer
}

type editKind struct {
	policy, reason, rule string
	cause                policy.Cause
	action               policy.Action
}

// pager distributes the ranges of an event over its lines.
type pager struct {
	pages []page

	// The current range, in the form of each list. forwarded and edited are empty if their list does not get it.
	asked, forwarded, edited jsonBuffer
	edit                     edit // the element of "policy" that gets edited, without ranges
}

// splitIntoPages returns at least one page. Each has at most maxBytes, or a single range.
func (p *pager) splitIntoPages(a *join.Ack, maxBytes int) []page {
	if cap(p.pages) > 16 {
		p.pages = nil
	}

	p.pages = p.pages[:0]
	commas := 1
	if len(a.Ranges) > 0 && a.Ranges[len(a.Ranges)-1].Piece != nil {
		commas = 3 // one for each list
	} else {
		maxBytes++ // the first range needs no comma
	}

	current := p.addPage()
	if commas == 1 && current.tryFillWithUneditedRanges(a.Ranges, maxBytes) {
		return p.pages
	}

	for i := range a.Ranges {
		r := &a.Ranges[i]
		p.formatCurrentRange(r, a.Changed)
		size := p.currentRangeSizeOn(current) + commas
		if current.size > 0 && current.size+size > maxBytes {
			current = p.addPage()
			size = p.currentRangeSizeOn(current) + commas
		}

		p.addCurrentRangeTo(current)
		current.size += size
		if r.Applies() {
			current.records = join.SaturatingAdd(current.records, r.Records())
		}
	}

	return p.pages
}

// tryFillWithUneditedRanges puts ranges that no policy has edited on an empty page. If they do not fit, it leaves the
// page empty.
func (p *page) tryFillWithUneditedRanges(ranges []join.Range, maxBytes int) (fits bool) {
	var records int64
	for i := range ranges {
		r := &ranges[i]
		p.asked.writeCommaUnlessFirst(0)
		p.asked.writeAckRange(r)
		if p.asked.len() >= maxBytes {
			p.asked.truncate(0)
			return false
		}
		if r.Applies() {
			records = join.SaturatingAdd(records, r.Records())
		}
	}

	p.records = records
	return true
}

func (p *pager) addPage() *page {
	p.pages = slices.Grow(p.pages, 1)[:len(p.pages)+1]
	added := &p.pages[len(p.pages)-1]
	added.asked.truncate(0)
	added.forwarded.truncate(0)
	added.edits = added.edits[:0]
	added.records = 0
	added.size = 0
	return added
}

// formatCurrentRange makes r the current range. listsForwarded says that the line has its own list of what was
// forwarded.
func (p *pager) formatCurrentRange(r *join.Range, listsForwarded bool) {
	p.asked.truncate(0)
	p.forwarded.truncate(0)
	p.edited.truncate(0)
	p.asked.writeAckRange(r)

	if r.Piece != nil && listsForwarded {
		p.forwarded.writeAckRange(&join.Range{Span: join.Span{First: r.First, Last: r.Last, Type: r.Piece.Forwarded}})
	}

	if action, edited := r.Edit(); edited {
		p.edit = edit{editKind: editKind{
			policy: r.Piece.Policy,
			reason: r.Piece.Reason,
			rule:   r.Piece.Rule,
			cause:  r.Piece.Cause,
			action: action,
		}}
		p.edited.writeEditedRange(r.Piece)
	}
}

// currentRangeSizeOn returns how many bytes the current range would add to a page, without commas.
func (p *pager) currentRangeSizeOn(to *page) int {
	size := p.asked.len() + p.forwarded.len() + p.edited.len()
	if p.edited.len() > 0 && to.findEditOfSameKind(&p.edit) == nil {
		var empty jsonBuffer
		empty.writeEditAction(&p.edit)
		size += empty.len()
	}
	return size
}

func (p *pager) addCurrentRangeTo(to *page) {
	to.asked.writeListElement(p.asked.b)
	to.forwarded.writeListElement(p.forwarded.b)
	if p.edited.len() == 0 {
		return
	}
	e := to.findEditOfSameKind(&p.edit)
	if e == nil {
		to.edits = append(to.edits, p.edit)
		e = &to.edits[len(to.edits)-1]
	}
	e.ranges.writeListElement(p.edited.b)
}

// findEditOfSameKind returns the page's edit of the same kind, or nil. It searches from the end, because
// adjacent ranges mostly belong to the same edit.
func (p *page) findEditOfSameKind(like *edit) *edit {
	for i := len(p.edits) - 1; i >= 0; i-- {
		if e := &p.edits[i]; e.editKind == like.editKind {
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
func (b *jsonBuffer) writeEditAction(e *edit) {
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
