package live

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// serverLog is the error log of an HTTP server.
type serverLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *serverLog) Write(message []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(message)
}

func (l *serverLog) awaitPanic(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, "the server's log has the panic and its stack", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return strings.Contains(l.text.String(), "panic: bug") && strings.Contains(l.text.String(), "panics_test.go")
	})
}

// servePage returns a function that adds a viewer until the test ends.
func servePage(t *testing.T, cfg Config) (l *Live, errors *serverLog, watch func() io.Reader) {
	cfg.About = func() About { return About{} }
	l = New(cfg)
	errors = new(serverLog)
	server := httptest.NewUnstartedServer(l)
	server.Config.ErrorLog = log.New(errors, "", 0)
	server.Start()
	t.Cleanup(server.Close)

	return l, errors, func() io.Reader {
		response, err := http.Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response.Body
	}
}

type panickingSource struct{}

func (panickingSource) Next() (source.Batch, error) { panic("bug") }
func (panickingSource) Close() error                { return nil }

func TestPanicOfTheReaderEndsOnlyItsFeed(t *testing.T) {
	t.Parallel()
	a := auditor(t)
	defer a.Close(t.Context())

	var opened atomic.Int32
	l, errors, watch := servePage(t, Config{Open: func(ctx context.Context) source.Source {
		if opened.Add(1) == 1 {
			return panickingSource{}
		}
		return source.Follow(ctx, a.Follow())
	}})
	if _, err := io.ReadAll(watch()); err != nil {
		t.Fatal(err)
	}
	errors.awaitPanic(t)

	watch()
	testkit.Eventually(t, "the next viewer sees the group", func() bool {
		a.Delivered(delivered(0, 9))
		return len(l.Report().Topics) == 1
	})
}

func TestPanicOfTheLagQueryLeavesTheLagUnknown(t *testing.T) {
	t.Parallel()
	a := auditor(t)
	defer a.Close(t.Context())

	l, errors, watch := servePage(t, Config{Open: opener(a), Access: &Access{
		Options: func() []kgo.Opt { return []kgo.Opt{kgo.SeedBrokers(testkit.UnusedAddress(t))} },
		Groups:  func() []string { panic("bug") },
	}})
	watch()
	errors.awaitPanic(t)
	testkit.Eventually(t, "the page says why the lag is unknown", func() (hasNote bool) {
		l.withFeed(func(f *feed) { hasNote = len(f.model.lagErrorNotes(&l.cfg)) == 1 })
		return hasNote
	})
}

func TestPanicOfOneGroupDoesNotEndRun(t *testing.T) {
	t.Parallel()
	a := auditor(t)
	defer a.Close(t.Context())

	l, errors, watch := servePage(t, Config{Open: opener(a), OnEvent: func(e *story.Event) {
		if e.Target.Group == "broken" {
			panic("bug")
		}
	}})
	watch()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- l.Run(ctx) }()

	broken := delivered(0, 9)
	broken.Group = "broken"
	a.Delivered(broken)
	errors.awaitPanic(t)
	a.Delivered(delivered(0, 9))
	testkit.Eventually(t, "only the healthy group is checked", func() bool {
		topics := l.Report().Topics
		return len(topics) == 2 && topics[0].Held == 10 &&
			topics[1].Reasons[findings.Accounted] == findings.FailureReason
	})

	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Run returned %v, want it to go on until it is cancelled", err)
	}
}
