package kafkaclient

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"strconv"
)

// maxTokenResponseSize is the limit of package oauth2.
const maxTokenResponseSize = 1 << 20

// lenientTransport mends token responses that Kafka's clients accept and package oauth2 refuses. These clients read
// JSON whatever its content type is, and ignore expires_in, in which Google's local token server has a fraction.
type lenientTransport struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t lenientTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, maxTokenResponseSize))
	if err != nil {
		return nil, err
	}

	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) == nil && fields != nil {
		fields["expires_in"] = wholeSeconds(fields["expires_in"])
		body, _ = json.Marshal(fields) // each field is valid JSON
		response.Header.Set("Content-Type", "application/json")
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// wholeSeconds rounds a lifetime down. Anything but a positive number becomes 0, which means that it is unknown.
func wholeSeconds(lifetime json.RawMessage) json.RawMessage {
	var number json.Number // also accepts a number in quotes
	if json.Unmarshal(lifetime, &number) != nil {
		return json.RawMessage("0")
	}
	seconds, _ := number.Float64() // 0 for null, and infinite if it is out of range
	return strconv.AppendInt(nil, int64(min(max(seconds, 0), math.MaxInt32)), 10)
}
