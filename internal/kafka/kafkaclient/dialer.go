package kafkaclient

import (
	"context"
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kgo"
)

// DialFunc is the function with which a client connects.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// DialerOf returns the function with which a client with these options connects. Only a client can tell.
func DialerOf(options []kgo.Opt) (DialFunc, error) {
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	dial, ok := client.OptValue(kgo.Dialer).(DialFunc)
	if !ok {
		return nil, errors.New("the Kafka client does not name its dialer")
	}
	return dial, nil
}

// IsAnyBroker reports whether a client dials the placeholder for whichever bootstrap broker responds.
func IsAnyBroker(address string) bool { return address == anyBroker }
