package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

// page has what one line says about ranges: what was asked, what was forwarded instead, and which policy edited what.
type page struct {
	asked, forwarded buffer
	edits            []edit
	records          int64
	size             int // bytes of all lists
}

// edit is an element of "policy": the ranges that one policy edited for one reason.
type edit struct {
	editKind
	ranges buffer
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
	asked, forwarded, edited buffer
	edit                     edit // the element of "policy" that gets edited, without ranges
}

// paginate returns at least one page. Each has at most maxBytes, or a single range.
func (p *pager) paginate(a *join.Ack, room int) []page {
	if cap(p.pages) > 16 {
		p.pages = nil
	}
	p.pages = p.pages[:0]
	commas := 1
	if len(a.Ranges) > 0 && a.Ranges[len(a.Ranges)-1].Piece != nil {
		commas = 3 // one for each list
	} else {
		room++ // the first range needs no comma
	}
	current := p.addPage()
	if commas == 1 && current.fill(a.Ranges, room) {
		return p.pages
	}
	for i := range a.Ranges {
		r := &a.Ranges[i]
		p.format(r, a.Changed)
		size := p.sizeOn(current) + commas
		if current.size > 0 && current.size+size > room {
			current = p.addPage()
			size = p.sizeOn(current) + commas
		}
		p.addTo(current)
		current.size += size
		if r.Applies() {
			current.records = join.Add(current.records, r.Records())
		}
	}
	return p.pages
}

// fill puts ranges that no policy has edited on an empty page. If they do not fit, it leaves the page empty.
func (p *page) fill(ranges []join.Range, room int) (fits bool) {
	var records int64
	for i := range ranges {
		r := &ranges[i]
		p.asked.comma(0)
		p.asked.askedRange(r)
		if p.asked.len() >= room {
			p.asked.truncate(0)
			return false
		}
		if r.Applies() {
			records = join.Add(records, r.Records())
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

// format makes r the current range. listsForwarded says that the line has its own list of what was forwarded.
func (p *pager) format(r *join.Range, listsForwarded bool) {
	p.asked.truncate(0)
	p.forwarded.truncate(0)
	p.edited.truncate(0)
	p.asked.askedRange(r)
	if r.Piece != nil && listsForwarded {
		p.forwarded.askedRange(&join.Range{Span: join.Span{First: r.First, Last: r.Last, Type: r.Piece.Forwarded}})
	}
	if action, edited := r.Edit(); edited {
		p.edit = edit{editKind: editKind{r.Piece.Policy, r.Piece.Reason, r.Piece.Rule, r.Piece.Cause, action}}
		p.edited.editedRange(r.Piece)
	}
}

// sizeOn returns how many bytes the current range would add to a page, without commas.
func (p *pager) sizeOn(to *page) int {
	size := p.asked.len() + p.forwarded.len() + p.edited.len()
	if p.edited.len() > 0 && to.find(&p.edit) == nil {
		var empty buffer
		empty.edit(&p.edit)
		size += empty.len()
	}
	return size
}

func (p *pager) addTo(to *page) {
	to.asked.element(p.asked.b)
	to.forwarded.element(p.forwarded.b)
	if p.edited.len() == 0 {
		return
	}
	e := to.find(&p.edit)
	if e == nil {
		to.edits = append(to.edits, p.edit)
		e = &to.edits[len(to.edits)-1]
	}
	e.ranges.element(p.edited.b)
}

// find returns the page's edit of the same kind, or nil. It searches from the end, because
// adjacent ranges mostly belong to the same edit.
func (p *page) find(like *edit) *edit {
	for i := len(p.edits) - 1; i >= 0; i-- {
		if e := &p.edits[i]; e.editKind == like.editKind {
			return e
		}
	}
	return nil
}

// element appends json to a buffer that holds nothing but a list, unless json is empty.
func (b *buffer) element(json []byte) {
	if len(json) > 0 {
		b.comma(0)
		b.bytes(json)
	}
}

// rangeEnds has the end of a usual range, by its type.
var rangeEnds = func() (ends [policy.Renew + 1]string) {
	for typ := range ends {
		ends[typ] = `,"type":"` + join.TypeName(int8(typ)) + `"}`
	}
	return ends
}()

// askedRange appends one element of ack.asked or ack.forwarded.
func (b *buffer) askedRange(r *join.Range) {
	b.offset(`{"first":`, r.First)
	b.offset(`,"last":`, r.Last)
	if !r.Malformed && !r.Superseded && uint(r.Type) < uint(len(rangeEnds)) {
		b.raw(rangeEnds[r.Type])
		return
	}
	switch {
	case !r.Malformed:
		b.word(`,"type":`, join.TypeName(r.Type))
	case len(r.Types) == 0:
		b.null(`,"type":`)
	default:
		b.raw(`,"types":[`)
		start := b.len()
		for _, t := range r.Types[:min(len(r.Types), join.MaxTypes)] {
			b.comma(start)
			b.word("", join.TypeName(int8(t)))
		}
		b.int(`],"types_count":`, int64(len(r.Types)))
	}
	if r.Superseded {
		b.raw(`,"superseded":true`)
	}
	b.raw("}")
}

// editedRange appends the range of a piece as the member "policy" shows it.
func (b *buffer) editedRange(p *policy.Piece) {
	b.offset(`{"first":`, p.First)
	b.offset(`,"last":`, p.Last)
	b.word(`,"from":`, join.TypeName(p.Asked))
	if !p.Withheld {
		b.word(`,"to":`, join.TypeName(p.Forwarded))
	}
	b.raw("}")
}

// edit appends an element of "policy", with a comma in front.
func (b *buffer) edit(e *edit) {
	b.short(`,{"name":`, e.policy)
	b.word(`,"action":`, join.EditNames[e.action])
	b.raw(`,"ranges":[`)
	b.bytes(e.ranges.b)
	if e.reason == "" {
		b.null(`],"reason":`)
	} else {
		b.short(`],"reason":`, e.reason)
	}
	b.facts(e.cause.String(), e.rule)
	b.raw("}")
}
