// Package apiversions says which APIs an ApiVersions response really offers.
package apiversions

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HasNoVersions reports whether an API is listed without any version, as in "versions 1 to 0". A proxy before the
// brokers may do that with an API that it does not pass. No client can use such an API, so it counts as missing.
func HasNoVersions(k kmsg.ApiVersionsResponseApiKey) bool { return k.MinVersion > k.MaxVersion }

// Usable returns a copy of a list without the APIs whose range is empty.
func Usable(keys []kmsg.ApiVersionsResponseApiKey) []kmsg.ApiVersionsResponseApiKey {
	return slices.DeleteFunc(slices.Clone(keys), HasNoVersions)
}

// IsController reports whether the APIs are of a controller's listener, which takes the heartbeats of brokers, and no
// records.
func IsController(keys []kmsg.ApiVersionsResponseApiKey) bool {
	has := func(key kmsg.Key) bool {
		return slices.ContainsFunc(keys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() })
	}
	return has(kmsg.BrokerHeartbeat) && !has(kmsg.Produce)
}
