// Package demo shows ackproxy without a Kafka cluster. It runs brokers, the proxy with its audit log and a dead-letter
// policy, a producer, and members of a share group, all in this process. It compares what the members did with the
// audit log, record by record.
//
// environment.go starts the brokers, the proxy and the audit log. run.go runs the producer and the members, and decides
// when the demo is over. The members report each acknowledgement to the tally. The tally also reads the audit log, and
// keeps the difference. latecomer.go acknowledges records of other members, so that the broker refuses something.
// dead_letters.go creates the dead-letter policy and reads its topic; the tally compares that topic with the Rejects in
// the audit log. The leakDetector checks all connections of clients for broker addresses. The screen shows the tally.
// letter_page.go serves the page for dead letters.
//
// With Options.Once, what a member does with a record depends only on the seed, the record's position and its delivery
// count. So the same seed gives the same acknowledgements, whichever member receives a record. A demo that runs on has
// two faults for "ackproxy report" to find: its last member releases most records, and crash.go dies while it holds
// some. Its rules are in a file (files.go), so that the commands of guide.go can change them.
package demo
