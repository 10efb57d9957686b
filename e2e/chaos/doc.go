// Package chaos tests the verdicts of "ackproxy chaos test" with real consumers, on its embedded broker.
package chaos
