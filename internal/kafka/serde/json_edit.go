package serde

import (
	"bytes"
	"encoding/json/jsontext"
)

// spliceJSON returns the text of original with the values of edited. All other bytes of that text stay.
func spliceJSON(original, edited *node) []byte {
	out := bytes.Clone(original.source[:original.start])
	out = appendSpliced(out, original, edited)
	return append(out, original.source[original.end:]...)
}

// appendSpliced takes nil as the original of a new value.
func appendSpliced(out []byte, original, edited *node) []byte {
	if edited.equals(original) {
		return append(out, original.raw()...)
	}

	keepsLayout := original != nil && original.kind == edited.kind && len(original.children) > 0
	if !keepsLayout || len(edited.children) == 0 {
		out, _ = jsontext.AppendFormat(out, edited.raw(), lenientJSON, jsontext.PreserveRawStrings(true)) // it is valid
		return out
	}

	if edited.kind == jsontext.KindBeginObject {
		out = appendSplicedMembers(out, original, edited)
	} else {
		out = appendSplicedItems(out, original, edited)
	}

	last := original.children[len(original.children)-1]
	return append(out, original.source[last.end:original.end]...)
}

func appendSplicedItems(out []byte, original, edited *node) []byte {
	for i, origin := range pairItems(original.children, edited.children) {
		out = appendSeparator(out, original, i)
		out = appendSpliced(out, itemAt(original.children, origin), edited.children[i])
	}
	return out
}

func appendSplicedMembers(out []byte, original, edited *node) []byte {
	first := original.children[0]
	firstPrefix := original.source[first.nameStart:first.start]
	colon := firstPrefix[bytes.LastIndexByte(firstPrefix, '"')+1:]

	for i, member := range membersInShownOrder(original, edited) {
		out = appendSeparator(out, original, i)

		originalMember := original.member(member.name)
		if originalMember == nil {
			out = appendString(out, member.name)
			out = append(out, colon...)
		} else {
			out = append(out, original.source[originalMember.nameStart:originalMember.start]...)
		}
		out = appendSpliced(out, originalMember, member)
	}
	return out
}

// appendSeparator writes the bracket or comma that comes before the child with an index, with its white space.
func appendSeparator(out []byte, container *node, index int) []byte {
	children := container.children
	opening := container.source[container.start:children[0].nameStart]
	switch {
	case index == 0:
		return append(out, opening...)
	case len(children) == 1:
		out = append(out, ',')
		return append(out, opening[1:]...)
	}

	index = min(index, len(children)-1)
	return append(out, container.source[children[index-1].end:children[index].nameStart]...)
}
