package sequencer

import (
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// converter has the steps from a record to its lines. It is for one goroutine.
type converter struct {
	decoder   record.Decoder
	joiner    join.Joiner
	formatter *line.Formatter
}

func newConverter(cfg line.Config) *converter {
	return &converter{joiner: join.Joiner{Lookup: cfg.Lookup}, formatter: line.New(cfg)}
}

// decodeAndJoin decodes a record, and joins it if it is an exchange. The results are valid until the next call.
func (c *converter) decodeAndJoin(data []byte) (*record.Record, *join.Result, error) {
	r, err := c.decoder.Decode(data)
	if err != nil || r.Kind != record.KindExchange {
		return r, nil, err
	}
	return r, c.joiner.Join(r), nil
}

// isConfirmedByBroker reports whether the broker has agreed to anything in a request.
func isConfirmedByBroker(joined *join.Result) bool {
	if joined.NoAcks {
		return joined.Verdict.State == join.Accepted
	}
	for i := range joined.Partitions {
		if joined.Partitions[i].Confirmed {
			return true
		}
	}
	return false
}
