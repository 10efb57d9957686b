// Package auditfaults looks for faults in the audit's writer and in its verification, with a seeded simulation.
//
// A seed chooses one to three proxies, their sinks and settings, the traffic, and what happens meanwhile. Each proxy is a
// process with the real writer, so a kill can hit it anywhere. Its sinks are real files, a pipe, and an embedded broker.
// The simulation keeps its own ledger, and reads the logs with its own code. Three things must hold:
//
//  1. Each acknowledgement has a line in each sink, or a gap line there counts it. The exceptions are those of
//     docs/what-can-be-lost.md.
//  2. Verification reports a loss if and only if the log has the evidence of one: while the proxies run, after expiry, for
//     a period, and in an export.
//  3. After one verified line is changed, or removed away from the ends of its run, verification fails and names the place.
//
// A seed fixes the steps, but not the scheduling of the processes. So a seed that has failed may need several tries:
//
//	make audit-faults SEED=17 RUNS=20
package auditfaults
