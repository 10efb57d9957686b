// Package retries takes scheduled retries through an outage on real brokers, and measures their scheduler. "make retries"
// and "make retry-scale" run it.
package retries
