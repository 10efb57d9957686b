// Package testkit has what the tests of all packages share: the embedded broker, ports, and waiting for a condition.
// Its package logtest builds audit logs. It imports nothing of the product, so that every test may use it.
//
// NewBroker, ReservePorts and Until take no test. They are for the long runs in e2e, and for the benchmarks.
package testkit
