// Package redrive reads dead-letter topics. It counts their content, discards dead letters, and replays them to their
// source topics or to another topic. It can read a record from its source topic if no dead letter has a copy. Start
// with [Run] and [Options].
//
// A redrive writes the records, their entries in HistoryTopic and its own position in one Kafka transaction. So
// consumers that read only committed records see each source record once, however many dead letters it has and however
// often the redrive is interrupted. This works only within one cluster, because a transaction cannot span two.
package redrive
