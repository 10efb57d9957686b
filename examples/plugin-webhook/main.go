// Command plugin-webhook posts each Reject that the broker has applied, with the record's key. The configuration is
// {"url": "https://hooks.example.com/rejects"}.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type webhook struct {
	URL string `json:"url"`

	// Observe gets no records, so Decide saves their keys. The cache forgets those whose outcome never comes.
	keys *lru.Cache[policy.Ack, string]
}

func main() { sdk.Serve(open) }

func open(config []byte) (policy.Policy, error) {
	p := &webhook{}
	p.keys, _ = lru.New[policy.Ack, string](100_000) // only a size below 1 is an error
	if err := json.Unmarshal(config, p); err != nil {
		return nil, err
	}
	if p.URL == "" {
		return nil, errors.New("url is missing")
	}
	return p, nil
}

// Name is the name of the policy in the logs of ackproxy.
func (p *webhook) Name() string { return "plugin-webhook" }

// Traits asks for the records.
func (p *webhook) Traits() policy.Traits { return policy.Traits{Records: true} }

// Interests lets requests without a Reject pass without waiting for the plugin.
func (p *webhook) Interests() sdk.Interests { return sdk.Interests{AckTypes: []int8{policy.Reject}} }

// Decide changes nothing. The broker may still refuse the Reject, so it is too early to post.
func (p *webhook) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	for ack := range r.Acks() {
		if ack.Type != policy.Reject {
			continue
		}
		if record, err := r.Records.Record(ack.TopicID, ack.Partition, ack.Offset); err == nil {
			p.keys.Add(ack, string(record.Key))
		}
	}
	return policy.Verdict{}, nil
}

// Observe runs after the broker has answered. In a plugin, no consumer waits for it.
func (p *webhook) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		if ack.Type != policy.Reject {
			continue
		}
		message := map[string]any{"group": string(o.Request.GroupID), "topic": ack.Topic, "partition": ack.Partition, "offset": ack.Offset}
		if key, known := p.keys.Get(ack); known {
			message["key"] = key
		}
		if err := p.post(message); err != nil {
			log.Printf("%s/%d/%d is not posted: %v", ack.Topic, ack.Partition, ack.Offset, err)
		}
	}
}

func (p *webhook) post(message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	client := http.Client{Timeout: 5 * time.Second}
	answer, err := client.Post(p.URL, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= 300 {
		return errors.New(answer.Status)
	}
	return nil
}
