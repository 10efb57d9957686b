package kafka

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestLogger is the name of the brokers' request logger.
const requestLogger = "kafka.request.logger"

// Request is a request that a broker has served.
type Request struct {
	At         time.Time
	Connection string // both addresses and a number; unique
	Listener   Listener
	Principal  string // principal, as the broker sees it
}

// LogRequests makes the brokers log every request from now on, or no longer. Requests reads that log.
func (c *Cluster) LogRequests(ctx context.Context, on bool) error {
	level := "WARN"
	if on {
		level = "DEBUG"
	}
	for _, n := range c.Nodes {
		if err := c.alter(ctx, kmsg.ConfigResourceTypeBrokerLogger, strconv.Itoa(int(n.ID)), map[string]string{requestLogger: level}); err != nil {
			return err
		}
	}
	return nil
}

// Requests returns the logged requests of one client.
func (c *Cluster) Requests(clientID string) ([]Request, error) {
	mark := fmt.Appendf(nil, `"clientId":%q`, clientID)
	var all []Request
	for _, n := range c.Nodes {
		log, err := os.ReadFile(n.log())
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(log) {
			at, text, ok := bytes.Cut(line, []byte(" DEBUG Completed request:"))
			if !ok || !bytes.Contains(text, mark) || !bytes.HasSuffix(text, []byte("\n")) { // the last line may be incomplete
				continue
			}
			var one Request
			if err := json.NewDecoder(bytes.NewReader(text)).Decode(&one); err != nil {
				return nil, fmt.Errorf("%s: %w", line, err)
			}
			if one.At, err = time.Parse("2006-01-02 15:04:05,000", string(at)); err != nil {
				return nil, err
			}
			all = append(all, one)
		}
	}
	return all, nil
}
