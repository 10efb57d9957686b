package kafkaclient

import (
	"errors"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// IsLoginError reports whether there was no token, or a broker has refused the credentials.
func IsLoginError(err error) bool {
	return errors.Is(err, ErrToken) || errors.Is(err, kerr.SaslAuthenticationFailed)
}

// WithoutDialPrefix removes the words that the client library puts before each error of a dialer. Our dialer also
// authenticates, so they would blame the network for a failed authentication.
func WithoutDialPrefix(err error) error {
	for errors.Unwrap(err) != nil && strings.HasPrefix(err.Error(), "unable to dial: ") {
		err = errors.Unwrap(err)
	}
	return err
}

// LoginErrorSince returns why a client has failed to authenticate since some time, or nil if it has not, or has
// recovered. The library retries such an error until a request times out. The client must be from WithBackoff.
func LoginErrorSince(client *kgo.Client, since time.Time) error {
	limiter := reconnectLimiterOf(client)
	if limiter == nil {
		return nil
	}

	limiter.mu.Lock()
	defer limiter.mu.Unlock()
	for _, f := range limiter.failing {
		if IsLoginError(f.err) && !f.at.Before(since) {
			return f.err
		}
	}
	return nil
}

// tokenError says why there is no token, or why a broker has refused one.
type tokenError struct {
	text string
	kind error // ErrToken or kerr.SaslAuthenticationFailed
}

// Error implements error.
func (e *tokenError) Error() string { return e.text }

// Unwrap returns only the kind. The cause would pass for an error of the broker's connection.
func (e *tokenError) Unwrap() error { return e.kind }

// Summary is for the policy dlq, which would reduce an error of Kafka to its name, and keep the library's prefix.
func (e *tokenError) Summary() string { return e.text }

// errorRepeatTime is how long an errorRepeater keeps a text.
const errorRepeatTime = time.Minute

// changingDetail matches times and trace ids.
var changingDetail = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.]*Z?|[0-9a-f]{8}-[0-9a-f-]+`)

// errorRepeater gives one cause one text for a while. Logs leave out only an exact repetition, but each token has
// another expiry, and each refusal of Entra ID another trace id.
type errorRepeater struct {
	mu    sync.Mutex
	last  *tokenError
	until time.Time
}

func (r *errorRepeater) newError(kind error, text string) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	isRepetition := time.Now().Before(r.until) &&
		changingDetail.ReplaceAllString(text, "") == changingDetail.ReplaceAllString(r.last.text, "")
	if !isRepetition {
		r.last = &tokenError{text: text, kind: kind}
		r.until = time.Now().Add(errorRepeatTime)
	}
	return r.last
}
