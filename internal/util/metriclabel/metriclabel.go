// Package metriclabel turns the names of groups and topics into label values, so that all metrics name them alike.
package metriclabel

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// Unknown stands for a name that is not known, or was not sent.
	Unknown = "_unknown"
	// Unconfirmed stands for a group and topic that a client claims, and the broker has not confirmed.
	Unconfirmed = "_unconfirmed"
)

// Of converts a text to a label value. The result is not empty, has a limited length, and contains no control
// characters. No name can produce Unconfirmed. Different names can have the same label.
func Of(name string) string {
	const maxBytes = 255
	switch {
	case name == "":
		return Unknown
	case name == Unconfirmed:
		return "\uFFFD" + name[1:]
	case len(name) > maxBytes:
		name = name[:maxBytes]
	}

	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return utf8.RuneError
		}
		return r
	}, name)
}
