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
	maxReason     = 1 << 10 // in bytes
	maxReasonBody = 8 << 10
	reasonTimeout = 5 * time.Second
)

// reasonServer stores the reasons that applications post for records that they are about to reject. It listens only on loopback or on a unix socket.
type reasons struct {
	known  *lru.Cache[place, string]
	server *http.Server
	served sync.WaitGroup
}

// place identifies a record of a group. Topic is a name, or an id as text.
type place struct {
	Group, Topic string
	Partition    int32
	Offset       int64
}

// newReasons starts to listen. Without a configuration it returns nil.
func newReasons(c *Reasons) (*reasons, error) {
	if c == nil {
		return nil, nil
	}
	network := "tcp"
	if strings.HasPrefix(c.Listen, "/") {
		network = "unix"
		removeDead(c.Listen)
	}
	l, err := net.Listen(network, c.Listen)
	if err != nil {
		return nil, err
	}
	r := &reasons{}
	r.known, _ = lru.New[place, string](c.Keep) // fails only for sizes below 1
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/reasons", r.post)
	r.server = &http.Server{Handler: mux, ReadTimeout: reasonTimeout, WriteTimeout: reasonTimeout, IdleTimeout: time.Minute,
		MaxHeaderBytes: maxReasonBody}
	r.served.Go(func() { r.server.Serve(l) }) // returns after close is called
	return r, nil
}

// removeDead removes the socket of a process that was killed. A socket that another process still listens to stays.
// That process would not notice that it gets no more requests, and would finally remove our socket. net.Listen then
// reports the conflict.
func removeDead(path string) {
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

func (r *reasons) post(w http.ResponseWriter, q *http.Request) {
	if q.Header.Get("Origin") != "" { // browsers send it with every POST; a web site can make its own name lead to this machine
		http.Error(w, "web pages cannot give reasons", http.StatusForbidden)
		return
	}
	if kind := q.Header.Get("Content-Type"); !strings.HasPrefix(kind, "application/json") { // web pages cannot send this type without permission
		http.Error(w, "Content-Type: application/json is wanted", http.StatusUnsupportedMediaType)
		return
	}
	body := struct {
		place
		Reason string
	}{place: place{Partition: -1, Offset: -1}}
	d := json.NewDecoder(http.MaxBytesReader(w, q.Body, maxReasonBody))
	d.DisallowUnknownFields()
	if err := d.Decode(&body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	namesRecord := body.Group != "" && body.Topic != "" && body.Partition >= 0 && body.Offset >= 0
	if !namesRecord || body.Reason == "" || len(body.Reason) > maxReason {
		http.Error(w, fmt.Sprintf("group, topic, partition, offset and reason are required, and at most %d bytes of reason", maxReason),
			http.StatusBadRequest)
		return
	}
	r.known.Add(body.place, body.Reason)
	w.WriteHeader(http.StatusNoContent)
}

// find returns the reason for a record. The reason stays stored, because a client may have to repeat the Reject.
func (r *reasons) find(l *letter.Letter) (string, bool) {
	if r == nil {
		return "", false
	}
	at := place{l.Group, l.Topic, l.Partition, l.Offset}
	if text, ok := r.known.Get(at); ok {
		return text, true
	}
	at.Topic = l.TopicID.String()
	return r.known.Get(at)
}

// close stops listening, and waits a short time for open requests.
func (r *reasons) close() error {
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), reasonTimeout)
	defer cancel()
	err := r.server.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, r.server.Close())
	}
	r.served.Wait()
	return err
}
