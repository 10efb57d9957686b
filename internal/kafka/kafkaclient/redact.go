package kafkaclient

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A token endpoint or a broker may repeat what it was sent, whole or in pieces. This file makes their texts safe to
// print. Callers still have to quote the result.

const (
	// minSecretRun is the length from which a piece of a secret is hidden.
	minSecretRun = 8
	// maxForeignText limits the work on a text, of which only the beginning is printed anyway.
	maxForeignText = 16 << 10

	maxDescriptionLength = 300
	maxClaimLength       = 200
	maxErrorCodeLength   = 60

	omission = "..."
)

var (
	// jwtStart matches any JWT, or its header or payload, which are JSON objects in base64.
	jwtStart = regexp.MustCompile(`eyJ[\w-]{8,}[\w.-]*`)
	// encodedText matches a secret in any further encoding. A UUID is shorter.
	encodedText = regexp.MustCompile(`[\w+=-]{40,}`)
	// plainErrorCode matches the codes of RFC 6749, which a secret such as invalid_secret must not garble.
	plainErrorCode = regexp.MustCompile(`^[a-z_]*$`)
)

func printableDescription(description, secret string) string {
	return shorten(encodedText.ReplaceAllString(withoutSecret(description, secret), omission), maxDescriptionLength)
}

func printableErrorCode(code, secret string) string {
	if !plainErrorCode.MatchString(code) {
		code = withoutSecret(code, secret)
	}
	return shorten(code, maxErrorCodeLength)
}

// withoutSecret replaces each JWT in a text, and each piece that the text has in common with a secret.
func withoutSecret(text, secret string) string {
	text = jwtStart.ReplaceAllString(text[:min(len(text), maxForeignText)], omission)
	runLength := min(minSecretRun, len(secret))
	isSecret := make([]bool, len(text))
	for start := 0; start+runLength <= len(text); start++ {
		if strings.Contains(secret, text[start:start+runLength]) {
			copy(isSecret[start:], slices.Repeat([]bool{true}, runLength))
		}
	}

	var printable strings.Builder
	for i := range len(text) {
		if !isSecret[i] {
			printable.WriteByte(text[i])
		} else if i == 0 || !isSecret[i-1] {
			printable.WriteString(omission)
		}
	}
	return printable.String()
}

// shorten cuts a text after some characters, and shows that it was cut.
func shorten(text string, maxLength int) string {
	if short := fmt.Sprintf("%.*s", maxLength, text); short != text {
		return short + omission
	}
	return text
}
