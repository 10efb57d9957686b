// Package chaos injects faults into the requests and responses of share consumers, by error code and for each
// partition. With it, a team can see how its consumers react. The rules are in scenario files. Somebody has to arm a
// scenario, and it ends after a limited time. No configuration can arm one. Start with [Scenario]; a [Switch] arms it.
//
// No rule can lose a record silently. No fault reports a success that did not happen. The client may be told that an
// acknowledgement has failed although the broker has applied it, but never the opposite. A fault affects only records
// that are delivered for the first time, unless its rule names a delivery count. Otherwise repeated faults could use up
// all deliveries of a record. Requests outside share groups, such as Produce, have no delivery count.
package chaos
