// Package attack is a Kafka client that breaks the rules: it sends any request in any order, under any name, and may
// leave the answers unread.
package attack

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/tap"
)

// Conn is one connection. Use it from one goroutine at a time.
type Conn struct {
	*net.TCPConn
	ClientID string // "": "attack"
	NullID   bool   // requests have null in place of the client id

	sent int32
	owed []owed
}

// owed is a request whose answer has not been read yet.
type owed struct {
	id     int32
	answer kmsg.Response
}

// patience limits how long a connection lasts.
const patience = 2 * time.Minute

// Dial connects. If user is not empty, it also authenticates.
func Dial(address, user string) (*Conn, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	one := &Conn{TCPConn: c.(*net.TCPConn)}
	if err := one.SetDeadline(time.Now().Add(patience)); err != nil || user == "" {
		return one, err
	}
	for _, q := range Login(user) {
		answer, err := one.Ask(q)
		if err == nil {
			if done, ok := answer.(*kmsg.SASLAuthenticateResponse); ok {
				err = kerr.ErrorForCode(done.ErrorCode)
			}
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("log in as %s: %w", user, err), one.Close())
		}
	}
	return one, nil
}

// Login returns the requests that authenticate a user with SASL/PLAIN.
func Login(user string) []kmsg.Request {
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, "PLAIN"
	token := kmsg.NewPtrSASLAuthenticateRequest()
	token.Version, token.SASLAuthBytes = 2, []byte("\x00"+user+"\x00"+kafka.Password(user))
	return []kmsg.Request{hello, token}
}

// Frame encodes the next request. Answer then expects its answer.
func (c *Conn) Frame(q kmsg.Request) []byte {
	c.sent++
	c.owed = append(c.owed, owed{c.sent, q.ResponseKind()})
	if c.NullID {
		return kmsg.NewRequestFormatter().AppendRequest(nil, q, c.sent)
	}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(cmp.Or(c.ClientID, "attack"))).AppendRequest(nil, q, c.sent)
}

// Send writes all requests at once and does not wait for an answer.
func (c *Conn) Send(all ...kmsg.Request) error {
	var b []byte
	for _, q := range all {
		b = append(b, c.Frame(q)...)
	}
	_, err := c.Write(b)
	return err
}

// Answer reads the next answer.
func (c *Conn) Answer() (kmsg.Response, error) {
	frame, err := tap.ReadFrame(c)
	if err != nil {
		return nil, err
	}
	if len(c.owed) == 0 || len(frame) < 9 {
		return nil, fmt.Errorf("an answer of %d bytes to nothing", len(frame))
	}
	next := c.owed[0]
	c.owed = c.owed[1:]
	body := frame[8:]
	if next.answer.IsFlexible() && next.answer.Key() != int16(kmsg.ApiVersions) {
		body = body[1:]
	}
	if id := int32(binary.BigEndian.Uint32(frame[4:])); id != next.id {
		return nil, fmt.Errorf("an answer to %d, and not to %d", id, next.id)
	}
	return next.answer, next.answer.ReadFrom(body)
}

// Exchange sends the frame of a request and returns the frame that answers it. All earlier answers must have been read.
func (c *Conn) Exchange(frame []byte) ([]byte, error) {
	if _, err := c.Write(frame); err != nil {
		return nil, err
	}
	c.owed = nil
	return tap.ReadFrame(c)
}

// Owed returns the number of answers that have not been read.
func (c *Conn) Owed() int { return len(c.owed) }

// Ask sends a request and reads answers until its own arrives.
func (c *Conn) Ask(q kmsg.Request) (kmsg.Response, error) {
	if err := c.Send(q); err != nil {
		return nil, err
	}
	for len(c.owed) > 1 {
		if _, err := c.Answer(); err != nil {
			return nil, err
		}
	}
	return c.Answer()
}

// addresses matches the brokers' addresses in an answer.
var addresses = regexp.MustCompile(`"Host":"[^"]*","Port":\d+`)

// Told sends one request on a new connection. It returns all that the client learns: the answer as JSON without
// brokers' addresses, or "closed".
func Told(address, user string, q kmsg.Request) (string, error) {
	c, err := Dial(address, user)
	if err != nil {
		return "", err
	}
	defer c.Close()
	answer, err := c.Ask(q)
	if err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return "", err
		}
		return "closed", nil
	}
	text, err := json.Marshal(answer)
	return string(addresses.ReplaceAll(text, nil)), err
}

// Repeat returns the types, repeated n times.
func Repeat(n int, types ...int8) []int8 { return slices.Repeat(types, n) }
