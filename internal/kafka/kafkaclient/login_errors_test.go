package kafkaclient

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/oauthtest"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

func TestTokenThatABrokerRefuses(t *testing.T) {
	t.Parallel()
	broker := testkit.Broker(t)
	oauthtest.EnableOAuth(broker)
	const year2100, prefix = 4102444800, `SASL_AUTHENTICATION_FAILED: "invalid_token" for a token with `
	other := oauthtest.JWT(oauthtest.Claims{})

	for token, want := range map[string]string{
		oauthtest.JWT(oauthtest.Claims{"iss": "i", "aud": "account", "exp": year2100}): prefix +
			`iss "i", aud "account", exp 2100-01-01T00:00:00Z`,
		oauthtest.JWT(oauthtest.Claims{"aud": []string{"kafka", "b"}, "exp": 0}): prefix +
			`no iss, aud ["kafka" "b"], exp 1970-01-01T00:00:00Z (expired)`,
		oauthtest.JWT(oauthtest.Claims{"iss": "\x1b\n" + other, "aud": strings.Repeat("x ", 5000), "exp": 1e300}): prefix +
			`iss "\x1b\n...", aud "` + strings.Repeat("x ", 100) + `...", exp 9999-12-31T23:59:59Z`,
		"an-opaque-value": `SASL_AUTHENTICATION_FAILED: SASL Authentication failed.: {"status":"invalid_token"}`,
	} {
		cluster := Cluster{Bootstrap: broker.ListenAddrs(), SASL: &SASL{Mechanism: oauthBearer, TokenFile: writeFile(t, token)}}
		options, err := cluster.Options("")
		if err != nil {
			t.Fatal(err)
		}
		client, err := kgo.NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}

		_, err = Metadata(t.Context(), client)
		client.Close()
		if !errors.Is(err, kerr.SaslAuthenticationFailed) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestBackoffNamesEachCauseOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := newReconnectLimiter(new(backoff.Urgency))
		broker := kgo.BrokerMetadata{Host: "broker", Port: 1}
		var skipped error
		for skipped == nil {
			time.Sleep(100 * time.Millisecond)
			limiter.OnBrokerConnect(broker, 0, nil, fmt.Errorf("unable to dial: %w", ErrToken))
			skipped = limiter.checkDialAllowed("broker:1")
		}
		if skipped.Error() != ErrToken.Error() {
			t.Errorf("got %q, want %q, before which the library puts its prefix", skipped, ErrToken)
		}
	})
}

func TestOneCauseKeepsItsTextForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repeater errorRepeater
		for _, step := range []struct {
			after      time.Duration
			text, want string
		}{
			{0, "a 2030-01-01T00:00:00Z 0b6c3f52-7d0e", ""},
			{time.Second, "a 2030-01-01T00:00:01Z 11111111-2222", "a 2030-01-01T00:00:00Z 0b6c3f52-7d0e"},
			{time.Second, "b 2030-01-01T00:00:02Z", ""},
			{errorRepeatTime, "b 2030-01-01T00:01:02Z", ""},
		} {
			time.Sleep(step.after)
			if step.want == "" {
				step.want = step.text
			}
			if got := repeater.newError(ErrToken, step.text).Error(); got != step.want {
				t.Errorf("got %q, want %q", got, step.want)
			}
		}
	})
}
