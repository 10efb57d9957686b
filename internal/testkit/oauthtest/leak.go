package oauthtest

import (
	"encoding/base64"
	"regexp"
)

var (
	encodedObject = regexp.MustCompile(`eyJ[\w-]{9}`) // nine bytes that begin with {"
	firstClaim    = regexp.MustCompile(`^\{"[a-z]{3}" ?:`)
)

// ContainsJWT reports whether output has the beginning of the header or the claims of any JWT. The letters "eyJ" alone
// prove nothing, because hashes and ids in base64 have them by chance.
func ContainsJWT(output string) bool {
	for _, encoded := range encodedObject.FindAllString(output, -1) {
		decoded, err := base64.RawURLEncoding.DecodeString(encoded)
		if err == nil && firstClaim.Match(decoded) {
			return true
		}
	}
	return false
}
