// Package redrive reads dead-letter topics. It counts their content, discards and deletes dead letters, and replays them
// to their source topics or to another topic. It can read a record from its source topic if no dead letter has a copy.
// Start with [Run] and [Options].
//
// A redrive first announces its records in HistoryTopic, and then sends them with a producer id and sequence numbers that
// any other run can use too. So each source record arrives once, under both isolation levels, however many dead letters
// it has and however often a redrive is interrupted. The target must be in the cluster of the dead letters.
package redrive
