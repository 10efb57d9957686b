package dlq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	maxReasonBytes = 1 << 10 // in bytes
	maxReasonBody  = 8 << 10
	reasonTimeout  = 5 * time.Second
)

// reasonServer stores the reasons that applications post for records that they are about to reject. It listens only on
// loopback or on a unix socket.
type reasonServer struct {
	byRecord *lru.Cache[reasonKey, string]
	server   *http.Server
	wg       sync.WaitGroup
}

// reasonKey identifies a record of a group. Topic is a name, or an id as text.
type reasonKey struct {
	Group, Topic string
	Partition    int32
	Offset       int64
}

// startReasonServer starts to listen. Without a configuration it returns nil.
func startReasonServer(c *Reasons) (*reasonServer, error) {
	if c == nil {
		return nil, nil
	}

	network := "tcp"
	if strings.HasPrefix(c.Listen, "/") {
		network = "unix"
		removeStaleSocket(c.Listen)
	}

	l, err := net.Listen(network, c.Listen)
	if err != nil {
		return nil, err
	}

	r := &reasonServer{}
	r.byRecord, _ = lru.New[reasonKey, string](c.Keep) // fails only for sizes below 1
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/reasons", r.handlePost)
	r.server = &http.Server{
		Handler:        mux,
		ReadTimeout:    reasonTimeout,
		WriteTimeout:   reasonTimeout,
		IdleTimeout:    time.Minute,
		MaxHeaderBytes: maxReasonBody,
	}

	r.wg.Go(func() { r.server.Serve(l) }) // returns after close is called
	return r, nil
}

// removeStaleSocket removes the socket of a process that was killed. A socket that another process still listens to
// stays. That process would not notice that it gets no more requests, and would finally remove our socket. net.Listen
// then reports the conflict.
func removeStaleSocket(path string) {
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != os.ModeSocket {
		return
	}
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		os.Remove(path)
	}
}

func (r *reasonServer) handlePost(w http.ResponseWriter, req *http.Request) {
	// browsers send it with every POST; a web site can make its own name lead to this machine
	if req.Header.Get("Origin") != "" {
		http.Error(w, "web pages cannot give reasons", http.StatusForbidden)
		return
	}

	// web pages cannot send this type without permission
	if contentType := req.Header.Get("Content-Type"); !strings.HasPrefix(contentType, "application/json") {
		http.Error(w, "Content-Type: application/json is wanted", http.StatusUnsupportedMediaType)
		return
	}

	body := struct {
		reasonKey
		Reason string
	}{reasonKey: reasonKey{Partition: -1, Offset: -1}}

	d := json.NewDecoder(http.MaxBytesReader(w, req.Body, maxReasonBody))
	d.DisallowUnknownFields()
	if err := d.Decode(&body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	namesRecord := body.Group != "" && body.Topic != "" && body.Partition >= 0 && body.Offset >= 0
	if !namesRecord || body.Reason == "" || len(body.Reason) > maxReasonBytes {
		http.Error(w,
			fmt.Sprintf("group, topic, partition, offset and reason are required, and at most %d bytes of reason",
				maxReasonBytes),
			http.StatusBadRequest)
		return
	}

	r.byRecord.Add(body.reasonKey, body.Reason)
	w.WriteHeader(http.StatusNoContent)
}

// lookupReason returns the reason for a record. The reason stays stored, because a client may have to repeat the
// Reject.
func (r *reasonServer) lookupReason(deadLetter *letter.Letter) (string, bool) {
	if r == nil {
		return "", false
	}

	key := reasonKey{
		Group:     deadLetter.Group,
		Topic:     deadLetter.Topic,
		Partition: deadLetter.Partition,
		Offset:    deadLetter.Offset,
	}

	if text, ok := r.byRecord.Get(key); ok {
		return text, true
	}

	key.Topic = deadLetter.TopicID.String()
	return r.byRecord.Get(key)
}

// close stops listening, and waits a short time for open requests.
func (r *reasonServer) close() error {
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), reasonTimeout)
	defer cancel()
	err := r.server.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, r.server.Close())
	}
	r.wg.Wait()
	return err
}
