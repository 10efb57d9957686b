// Package dlq is the dead-letter policy. It writes a record to a dead-letter topic before it forwards the Reject to the
// broker. If writing fails or takes too long, it does what the configuration says. It never forwards a Reject whose
// record is not saved, unless the configuration allows that.
//
// # How a request is handled
//
//	Decide ─ collect: which offsets? ─ groups: limit, lock, the broker's own queue ─ breakers
//	       ─ deliver: for each offset  payload (as it was delivered, else fetched again, else none)
//	                                   address (rules, template, headers)
//	                                   produce with acks=all; wait for all, up to the budget
//	       ─ save: write to the spool what was not produced, and sync it to disk
//	       ─ verdict: release, withhold, forward or close for the rest
//
// The budget is the configured one, or a quarter of the shortest remaining lock if that is less. The whole decision
// takes at most half of that lock. The reason: the records that the client accepts in the same request, and everything
// that it sends later, wait as well. The lock is ignored if the record would be lost without its dead letter (see
// times).
//
// # At least once
//
// A dead letter may be written twice: if its answer is lost, if the broker refuses the Reject, or if the process ends
// between two steps. All copies have the same id, in the header ackproxy.dlq.id. If the result of producing is not
// known by the deadline, the dead letter goes to the spool, and is written again from there.
//
// # Files
//
//	config*.go online*.go                       the configuration, and checks whether it works
//	policy.go collect.go work.go settle.go      handling one request; times.go: its time limits; payload.go: its records
//	lapsed.go recheck.go                        dead letters that are written afterwards, also by work.go
//	observe.go accepted.go cancel.go            the brokers' answers, and Accepts that cancel a dead letter
//	reasons.go                                  reasons from applications
//	producing.go route.go topics.go             where dead letters go, and how (with package produce)
//	spool*.go drain.go flush.go destinations.go dead letters that wait on disk (with package spool)
//	groups.go brokers.go breaker.go             settings and state of groups
//	package source                              fetches records again, and the names of topics
//
// Package letter defines the format of dead letters. Package memory limits the memory for dead letters in progress.
// Package redrive returns dead letters to their topics.
package dlq
