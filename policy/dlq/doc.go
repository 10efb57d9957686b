// Package dlq is the dead-letter policy. It writes a record to a dead-letter topic before it forwards the Reject to the
// broker. If writing fails or takes too long, it does what the configuration says. It never forwards a Reject whose
// record is not saved, unless the configuration allows that.
//
// [Policy.Decide] has the steps for one request.
//
// The budget is the configured one, or a quarter of the shortest remaining lock if that is less. The whole decision
// takes at most half of that lock, or 50 ms if that is more. The reason: the records that the client accepts in the
// same request, and everything that it sends later, wait as well. The lock is ignored if the record would be lost
// without its dead letter (see writeJob.computeTimeouts).
//
// # At least once
//
// A dead letter may be written twice: if the broker's response is lost, if the broker refuses the Reject, or if the
// process ends between two steps. All copies have the same id, in the header ackproxy.dlq.id. If the result of
// producing is not known by the deadline, the dead letter goes to the spool, and is written again from there.
//
// # Packages
//
// This package has the settings, their checks, and the decision. Below internal, outbox delivers the dead letters that
// wait in the spool, and groups reads the settings of groups. Package source fetches records again, and package produce
// writes them. Package letter defines the format of dead letters. Package memory limits the memory for dead letters in
// progress. Package redrive replays dead letters to their topics.
package dlq
