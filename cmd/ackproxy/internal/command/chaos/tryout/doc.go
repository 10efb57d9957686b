// Package tryout tests a share consumer. It runs the consumer behind a proxy that injects faults, and checks that all
// records are processed, and how often.
package tryout
