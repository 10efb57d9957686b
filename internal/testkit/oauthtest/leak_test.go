package oauthtest

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"
)

func TestContainsJWT(t *testing.T) {
	t.Parallel()
	token := Assertion("kafka", time.Minute)
	_, withoutHeader, _ := strings.Cut(token, ".")
	withSpaces := base64.RawURLEncoding.EncodeToString([]byte(`{"typ" : "JWT"}`))

	for output, want := range map[string]bool{
		"auth=Bearer " + token:              true,
		`{"error":"refused:\n` + token:      true,
		"Bearer%20" + token[:20] + "...":    true,
		withoutHeader:                       true,
		withSpaces:                          true,
		`"hashes":"q0ZeyJ4mTn81LwPd0aVx7g"`: false,
		`"member":"eyJhQ3xT0b2kR9uWm1zLpA"`: false,
		"":                                  false,
	} {
		if got := ContainsJWT(output); got != want {
			t.Errorf("ContainsJWT(%q) = %t, want %t", output, got, want)
		}
	}
}
