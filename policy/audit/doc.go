// Package audit is the built-in observer. It writes an audit log, with one JSON object in each line, and counts
// Prometheus metrics. Start with [Auditor] and [Config].
//
// # What the log contains
//
// A client asks a broker to accept, release, reject or renew ranges of records (KIP-932, KIP-1222). It does so in a
// ShareFetch, a ShareAcknowledge or a TxnShareAcknowledge. Each such request has one "share.ack" event for each
// partition that it acknowledges. The event says who asked, for which records, in which message, when, and the broker's
// response.
//
// The broker responds for a whole partition, or for the whole request if the top-level error code is not zero.
// verdict.scope says which. "accepted" means only that the broker did not refuse. If the response was not seen, the
// state is "unknown", with a reason. The log never claims that the application made a decision, because clients may
// acknowledge implicitly and the protocol does not show that. So ack.mode is "not_observable".
//
// A client can claim any number of offsets in one request. A large request therefore gets "share.ack" events only for
// offsets that were seen being delivered to the member, from the last entry of each partition. A "share.summary" covers
// the entire request.
//
// "share.acquire" says which records were delivered to whom. "share.lease_lapsed" and "share.presumed_archived" say
// that a lock ended without an acknowledgement. The protocol does not report that, so the proxy infers it. A
// "share.ack" shows the delivery that it belongs to. If the two do not match, it has anomalies.
//
// Other events:
//
//   - "share.requests": a count of the broker's errors, or of fetches without records.
//   - "share.session": a session was closed by a request without acknowledgements.
//   - "share.undecodable": a frame that may carry acknowledgements but that no broker would accept, with its SHA-256.
//   - "policy.action": a policy interfered with a request that acknowledges nothing.
//   - "admin.request": an AddRaftVoter request.
//   - "audit.control": events of the log itself, such as start, stop, connections that could not be read ("coverage")
//     and lost events ("gap").
//
// If policies edit the acknowledgements for a partition, there are up to two events. One has what was forwarded, with
// the broker's response. The other one, "not_sent", has what was withheld, and what the client was told. An error that
// a policy has put into a response is never shown as the broker's. The list "policy" says which policy did what. A
// partition that the policies did not change has the same event as without policies.
//
// Offsets are JSON numbers. Above 2^53 and below -2^53 they are strings, because a number would lose digits. Ranges are
// never expanded: 0 to 2^63-2 costs as much as a single offset. If a batch has a type for each offset, it is written as
// ranges of equal types. A batch that breaks the rules (first above last, no types, or a wrong number of them) is shown
// as it is, and counts no records. If a request names a partition twice, Kafka applies only the last entry, even if
// that one is empty. The ranges of the other entries are marked "superseded", and not counted.
//
// No line is longer than 8 KiB. An event with more ranges has several lines with the same id (stream.part of
// stream.parts). Each line counts its own records. Texts longer than 384 bytes are cut (192 bytes for texts from
// policies), and end with the number of missing bytes: "…(+120 bytes)". Bytes that are not UTF-8 become U+FFFD.
//
// # How it is written
//
// Intend writes an acknowledgement to the journal before the broker gets it, and Observe adds the response. Neither
// waits for a sink. One goroutine takes the records from the journal, counts them in the metrics, and formats their
// lines. stream.seq numbers the lines of this process without gaps. Digests (Config.Digest) make later changes visible.
//
// Each sink follows the lines with a cursor of its own. What it does not take at once waits in its backlog, which is in
// Config.StateDir. What does not fit there is lost for this sink alone, and a "gap" event counts it. If the process
// ends, the next run writes the backlogs, and the lines for the records that are left in the journal.
//
// Without sinks and followers no lines are written, but the metrics still count. docs/design.md names the parts.
package audit
