package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ackproxy/ackproxy/plugins/sdk/sdktest"
	"github.com/ackproxy/ackproxy/policy"
)

func TestPostsOnlyAppliedRejects(t *testing.T) {
	posts := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posts <- string(body)
	}))
	defer server.Close()
	p, err := open(fmt.Appendf(nil, `{"url": %q}`, server.URL))
	if err != nil {
		t.Fatal(err)
	}
	const invalidRecordState = 121
	for _, code := range []int16{invalidRecordState, 0} {
		request := sdktest.Request{Topic: "orders", Group: "billing", BrokerError: code, Records: []sdktest.Record{
			{Offset: 1, Type: policy.Accept, Key: []byte("good")}, {Offset: 2, Type: policy.Reject, Key: []byte("bad")},
		}}
		if _, err := request.Send(p); err != nil {
			t.Fatal(err)
		}
	}
	if len(posts) != 1 {
		t.Fatalf("%d posts", len(posts))
	}
	if got := <-posts; got != `{"group":"billing","key":"bad","offset":2,"partition":0,"topic":"orders"}` {
		t.Error(got)
	}
}
