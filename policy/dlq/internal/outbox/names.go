package outbox

import (
	"crypto/sha256"
	"fmt"
)

// ShortenWithHash cuts a name to a length. A hash at its end keeps different names apart.
func ShortenWithHash(name string, length int) string {
	if len(name) <= length {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("-%x", sum[:8])
	return name[:length-len(suffix)] + suffix
}
