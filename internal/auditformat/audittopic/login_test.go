package audittopic

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/oauthtest"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// The client library retries a failed authentication of a running producer, so its attempt only times out.
func TestErrorsBeginWithTheFailedLogin(t *testing.T) {
	t.Parallel()
	broker := testkit.Broker(t, kfake.SeedTopics(3, "audit", "audit.index"))
	oauthtest.EnableOAuth(broker)
	file := filepath.Join(t.TempDir(), "assertion")
	oauthtest.ReplaceFile(t, file, oauthtest.Assertion(oauthtest.Issuer, time.Hour))

	urgency := new(backoff.Urgency)
	cluster := kafkaclient.WithBackoff(kafkaclient.Cluster{
		Bootstrap: broker.ListenAddrs(),
		SASL:      &kafkaclient.SASL{Mechanism: "OAUTHBEARER", TokenURL: oauthtest.NewProvider(t).URL, ClientAssertionFile: file},
	}, urgency)
	options, err := cluster.Options("")
	if err != nil {
		t.Fatal(err)
	}

	p := &Producer{Topics: Topics{Name: "audit"}, Options: options, Urgency: urgency, OnError: func(error) {}}
	defer p.Close()
	if err := p.Heartbeat(t.Context(), true); err != nil {
		t.Fatal(err)
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	broker.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		return nil, errors.New("the session has ended"), true
	})

	client, startedAt := p.client, time.Now()
	ctx, endAttempt := context.WithCancel(t.Context())
	defer endAttempt()
	result := make(chan error, 1)
	go func() { result <- p.Heartbeat(ctx, true) }()
	testkit.Eventually(t, "a failed authentication", func() bool { return kafkaclient.LoginErrorSince(client, startedAt) != nil })
	endAttempt()

	running := <-result
	for name, err := range map[string]error{"running client": running, "new client": p.Heartbeat(t.Context(), true)} {
		if want := "sasl.token_url gives no token"; err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want an error that begins with %q", name, err, want)
		}
	}
}
