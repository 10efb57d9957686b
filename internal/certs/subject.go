package certs

import (
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

type (
	attribute struct {
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue
	}
	relativeNameSET []attribute // encoding/asn1 needs SET at the end of the type's name
)

// keywords are the attributes with a name in RFC 2253. Java writes all others as numbers.
var keywords = map[string]string{
	"2.5.4.3":                    "CN",
	"2.5.4.6":                    "C",
	"2.5.4.7":                    "L",
	"2.5.4.8":                    "ST",
	"2.5.4.9":                    "STREET",
	"2.5.4.10":                   "O",
	"2.5.4.11":                   "OU",
	"0.9.2342.19200300.100.1.1":  "UID",
	"0.9.2342.19200300.100.1.25": "DC",
}

// formatSubjectLikeJava writes a subject like Java's X500Principal.getName, because Kafka's rules and ACLs use that
// form. pkix.Name.String differs in escaping, in the known names, and in how it joins attributes.
func formatSubjectLikeJava(der []byte) (string, error) {
	var names []relativeNameSET
	if rest, err := asn1.Unmarshal(der, &names); err != nil || len(rest) > 0 {
		return "", fmt.Errorf("the certificate's subject cannot be read: %v", err)
	}

	var text []string
	for _, name := range slices.Backward(names) { // the last one is the most specific
		var parts []string
		for _, a := range name {
			parts = append(parts, a.String())
		}
		text = append(text, strings.Join(parts, "+"))
	}
	return strings.Join(text, ","), nil
}

// String returns the attribute as Java writes it.
func (a attribute) String() string {
	oid := a.Type.String()
	keyword, known := keywords[oid]
	if !known {
		return oid + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	var value string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err != nil || a.Value.Tag == asn1.TagNumericString {
		return keyword + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	return keyword + "=" + escapeDNValue(value)
}

var escapes = strings.NewReplacer(`,`, `\,`, `=`, `\=`, `+`, `\+`, `<`, `\<`, `>`, `\>`, `#`, `\#`, `;`, `\;`, `"`,
	`\"`, `\`, `\\`, "\x00", `\00`)

// escapeDNValue escapes special characters, and spaces at both ends.
func escapeDNValue(value string) string {
	inner := strings.TrimLeft(value, " ")
	before := len(value) - len(inner)
	inner = strings.TrimRight(inner, " ")
	after := len(value) - before - len(inner)
	return strings.Repeat(`\ `, before) + escapes.Replace(inner) + strings.Repeat(`\ `, after)
}
