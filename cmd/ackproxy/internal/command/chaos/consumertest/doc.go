// Package consumertest tests a share consumer. It runs the consumer behind a proxy that injects faults, and checks that
// all records are processed, and how often. Start with Run and the type trial.
//
// A signal after a delivery comes when the consumer prints its next key, and at the latest with its next
// acknowledgement. Without single keys, it comes after half the usual time for a batch. The seed chooses the first
// moment of "after: work", and the others are spread from 3 % to 90 % of the usual time for a record. The backlog may
// take one and a half times what its records took without faults.
package consumertest
