package kafkaclient

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// maxAudiences limits how many entries of aud a message has.
const maxAudiences = 5

// jwtClaims are for messages only. Nothing has verified them.
type jwtClaims struct {
	token  string
	byName map[string]any
}

// readClaims reports false for an opaque or encrypted token.
func readClaims(token string) (claims jwtClaims, isJWT bool) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return claims, false
	}

	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(parts[1], "="))
	if err != nil || json.Unmarshal(payload, &claims.byName) != nil {
		return claims, false
	}
	claims.token = token
	return claims, claims.byName != nil
}

// describe returns some claims, as in: iss "https://idp.example.com", no aud, exp 2030-01-01T00:00:00Z.
func (c jwtClaims) describe(names ...string) string {
	var parts []string
	for _, name := range names {
		switch value := c.byName[name].(type) {
		case nil:
			parts = append(parts, "no "+name)
		case []any:
			parts = append(parts, name+" "+c.quoteList(value))
		default:
			if seconds, isNumber := value.(float64); isNumber && name == "exp" {
				parts = append(parts, name+" "+describeExpiry(seconds))
			} else {
				parts = append(parts, name+" "+strconv.Quote(c.printable(value)))
			}
		}
	}
	return strings.Join(parts, ", ")
}

func (c jwtClaims) quoteList(values []any) string {
	var quoted []string
	for _, value := range values[:min(len(values), maxAudiences)] {
		quoted = append(quoted, strconv.Quote(c.printable(value)))
	}
	if len(values) > maxAudiences {
		quoted = append(quoted, omission)
	}
	return "[" + strings.Join(quoted, " ") + "]"
}

func (c jwtClaims) printable(value any) string {
	return shorten(withoutSecret(fmt.Sprint(value), c.token), maxClaimLength)
}

func describeExpiry(unixSeconds float64) string {
	const lastSecondOfYear9999 = 253402300799
	expiry := time.Unix(int64(min(max(unixSeconds, 0), lastSecondOfYear9999)), 0)
	text := expiry.UTC().Format(time.RFC3339)
	if time.Now().After(expiry) {
		text += " (expired)"
	}
	return text
}

// TokenSubject gets an OAuth token as a client of the cluster would, and returns its claim sub. That is foreign text
// of limited length. It returns "" if there is no token, or if the token does not show a subject.
func TokenSubject(ctx context.Context, c Cluster) string {
	if !UsesOAuth(c) {
		return ""
	}
	source, err := c.SASL.newTokenSource()
	if err != nil {
		return ""
	}
	token, err := source.token(ctx)
	if err != nil {
		return ""
	}

	claims, _ := readClaims(strings.TrimSpace(token))
	subject, _ := claims.byName["sub"].(string)
	return claims.printable(subject)
}
