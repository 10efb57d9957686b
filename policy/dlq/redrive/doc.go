// Package redrive reads dead-letter topics. It counts their content, and returns dead letters to the topics they came
// from, or to another topic.
//
// A redrive writes the records, their entries in HistoryTopic and its own position in one Kafka transaction. So
// consumers that read only committed records see each source record once, however many dead letters it has and however
// often the redrive is interrupted. This works only within one cluster, because a transaction cannot span two.
package redrive
