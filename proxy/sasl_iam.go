package proxy

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
	"strings"
)

// Authentication with Amazon MSK's IAM is a signed request. It names the access key that has signed it, and no user or
// role.
const (
	mskIAM          = "AWS_MSK_IAM"
	credentialField = "X-Amz-Credential"
	accessKeyPrefix = "AWSAccessKeyId:" // in place of "User:"
)

// credentialScope matches the value of credentialField: KEY/DATE/REGION/SERVICE/aws4_request.
var credentialScope = regexp.MustCompile(`^(\w{16,128})/\d{8}/[\w-]+/kafka-cluster/aws4_request$`)

// extractAccessKeyID returns the access key id in an IAM token, or "" for any other token. It also returns "" if the
// token names several keys, since only the broker knows which of them it has checked.
func extractAccessKeyID(mechanism string, token []byte) string {
	var credentials []string
	switch mechanism {
	case "OAUTHBEARER":
		credentials = credentialsInURL(extractBearerToken(token))
	case mskIAM:
		credentials = credentialsInJSON(token)
	}

	if len(credentials) != 1 {
		return ""
	}
	if match := credentialScope.FindStringSubmatch(credentials[0]); match != nil {
		return match[1]
	}
	return ""
}

// credentialsInURL reads a presigned URL in Base64.
func credentialsInURL(encoded string) (credentials []string) {
	address, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return nil
	}

	_, text, _ := strings.Cut(string(address), "?")
	query, err := url.ParseQuery(text)
	if err != nil {
		return nil
	}

	for name, values := range query {
		if strings.EqualFold(name, credentialField) {
			credentials = append(credentials, values...)
		}
	}
	return credentials
}

// credentialsInJSON reads token by token, because a map would hide a repeated key.
func credentialsInJSON(object []byte) (credentials []string) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	previous := ""
	for {
		next, err := decoder.Token()
		if err != nil {
			return credentials
		}
		text, _ := next.(string)
		if strings.EqualFold(previous, credentialField) {
			credentials = append(credentials, text)
		}
		previous = text
	}
}
