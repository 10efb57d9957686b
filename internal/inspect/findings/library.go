package findings

import (
	"fmt"
	"strings"
)

// library is the Kafka client of a member. Advice must fit it, because librdkafka does not start with a setting that it
// does not know.
type library uint8

const (
	otherLibrary library = iota
	java
	librdkafka
	franzGo
)

// libraryOf recognises the software that a client has named.
func libraryOf(software string) library {
	switch {
	case strings.HasPrefix(software, "apache-kafka-java"):
		return java
	case strings.Contains(software, "rdkafka"), strings.HasPrefix(software, "confluent-kafka"):
		return librdkafka
	case strings.HasPrefix(software, "kgo"):
		return franzGo
	}
	return otherLibrary
}

// batchSetting completes "Set" with what limits the batches of a client.
func (l library) batchSetting(records int64) string {
	switch l {
	case java:
		return fmt.Sprintf("the clients' max.poll.records to %d with share.acquire.mode=record_limit", records)
	case librdkafka:
		return fmt.Sprintf("the clients' max.poll.records to %d (librdkafka still gets whole batches of the producer, so keep those as small)", records)
	case franzGo:
		return fmt.Sprintf("the clients' options kgo.ShareMaxRecords(%d) and kgo.ShareMaxRecordsStrict()", records)
	}
	return fmt.Sprintf("the clients' most records for a fetch to %d (max.poll.records in most clients)", records)
}

// canRenew reports whether the client may be able to renew a lock.
func (l library) canRenew() bool { return l != librdkafka }

// ackDelay returns how long an acknowledgement may wait in a client with usual settings. Others than Java and librdkafka can
// wait for the fetch from another broker, which takes five seconds in franz-go.
func (l library) ackDelay(severalBrokers bool) int64 {
	const margin = second / 10
	if severalBrokers && l != java && l != librdkafka {
		return 5*second + margin
	}
	return second + margin
}

// idleFetchInterval returns how often a client with usual settings fetches from a broker that has no records.
func (l library) idleFetchInterval(brokers int) int64 {
	switch l {
	case java:
		return second / 2
	case librdkafka: // it asks its brokers in turn
		return int64(max(brokers, 1)) * second / 2
	}
	return 5 * second
}
