package serde

import (
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

func valueWithID(id int, payload string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), payload...)
}

func startServer(t *testing.T, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server
}

func TestRegistryErrorsNameTheCauseAndNoSecret(t *testing.T) {
	t.Parallel()
	const secret = "hunter2"
	respond := func(status int, body string) string {
		return startServer(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}).URL
	}
	hangUp := startServer(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })

	for want, url := range map[string]string{
		"does not have the schema": respond(404, `{"error_code":40403}`),
		"HTTP 404 (check its URL)": respond(404, secret),
		"HTTP 307":                 respond(307, ""),
		"has refused them":         respond(401, secret),
		"does not allow":           respond(403, secret),
		"failed with HTTP 500":     respond(500, secret),
		"not a schema":             respond(200, "<html>"+secret),
		"schema is not valid":      respond(200, `{"schema":"{"}`),
		"cannot be reached":        hangUp.URL,
		"percent-encoded":          "http://1/" + secret + "@" + hangUp.Listener.Addr().String(),
		"must be like":             "ftp://" + hangUp.Listener.Addr().String(),
	} {
		if want != "percent-encoded" {
			url = strings.Replace(url, "://", "://"+secret+":"+secret+"@", 1)
		}

		err := NewDecoder(Registry{URLs: []string{url}}).Decode(t.Context(), valueWithID(1, secret)).Err
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("got the error %v; want one with %q, and without the secret", err, want)
		}
	}
}

func TestReferenceCycleEnds(t *testing.T) {
	t.Parallel()
	self := []sr.SchemaReference{{Name: "self", Subject: "self", Version: 1}}
	for _, c := range []struct {
		schema   sr.Schema
		isUsable bool
	}{
		{schema: sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; import "self";`, References: self}},
		{schema: sr.Schema{Type: sr.TypeJSON, Schema: `{"$ref":"self"}`, References: self}, isUsable: true},
	} {
		server := startServer(t, func(w http.ResponseWriter, _ *http.Request) { json.MarshalWrite(w, c.schema) })
		_, err := NewDecoder(Registry{URLs: []string{server.URL}}).Edit(t.Context(), valueWithID(1, "1"), []byte("2"))
		if (err == nil) != c.isUsable {
			t.Errorf("%s that refers to itself: got the error %v; want success: %t", c.schema.Type, err, c.isUsable)
		}
	}
}

// fakeLoader counts its calls, and fails while err is set.
type fakeLoader struct {
	calls atomic.Int32
	err   error
	size  int
}

func (l *fakeLoader) load(context.Context, int) (schema, int, error) {
	l.calls.Add(1)
	time.Sleep(time.Millisecond)
	if l.err != nil {
		return nil, 0, l.err
	}
	return &jsonSchema{}, l.size, nil
}

func TestFailuresCauseFewRequestsAndExpire(t *testing.T) {
	t.Parallel()
	missing := errors.New("missing")
	for name, c := range map[string]struct {
		err      error
		ids      int
		maxCalls int32
	}{
		"one missing id":   {err: missing, ids: 1, maxCalls: 1},
		"many missing ids": {err: missing, ids: 100_000, maxCalls: maxFailureBurst + maxFailuresPerSecond},
		"an outage":        {err: &outageError{error: missing}, ids: 100_000, maxCalls: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			loader := &fakeLoader{err: c.err}
			cache := newSchemaCache(loader.load)
			for i := range 100_000 {
				if _, err := cache.get(t.Context(), 1+i%c.ids); !errors.Is(err, c.err) {
					t.Fatalf("%s: got the error %v; want the cause", name, err)
				}
			}
			if calls := loader.calls.Load(); calls > c.maxCalls {
				t.Errorf("%s: %d requests; want at most %d", name, calls, c.maxCalls)
			}

			loader.err = nil
			time.Sleep(failureTTL)
			if _, err := cache.get(t.Context(), 1); err != nil {
				t.Errorf("%s: got %v after the registry is back; want the schema", name, err)
			}
		})
	}
}

func TestCallersShareALoadThatOutlivesOneOfThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		loader := &fakeLoader{}
		cache := newSchemaCache(loader.load)
		impatientCtx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		if _, err := cache.get(impatientCtx, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first caller got %v; want its deadline", err)
		}

		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() {
				if _, err := cache.get(t.Context(), 1); err != nil {
					t.Errorf("a later caller got %v; want the schema", err)
				}
			})
		}
		callers.Wait()
		if calls := loader.calls.Load(); calls != 1 {
			t.Errorf("%d requests; want 1", calls)
		}
	})
}

func TestCacheIsBoundedByBytes(t *testing.T) {
	t.Parallel()
	loader := &fakeLoader{size: MaxSchemaBytes}
	cache := newSchemaCache(loader.load)
	for id := range 10 {
		cache.get(t.Context(), id)
	}
	if got, want := cache.schemas.Len(), maxCachedSchemaBytes/MaxSchemaBytes; got != want {
		t.Errorf("the cache has %d of the largest schemas; want %d", got, want)
	}
}
