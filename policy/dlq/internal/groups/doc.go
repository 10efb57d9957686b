// Package groups knows the settings of share groups: the delivery limit, the duration of locks, and whether the broker
// has a dead-letter queue of its own.
//
// Start with [Cache], which is filled from the brokers in the background. Where it is not sure, it assumes what loses
// no record. It only reads from the brokers, and knows nothing of dead letters.
package groups
