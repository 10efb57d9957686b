// Package frameworks takes applications on Spring and Quarkus through what an operator does with ackproxy, on real
// Kafka. "make frameworks" runs it, and e2e/README.md has its results.
package frameworks
