// Package e2e holds the end-to-end tests: real Apache Kafka brokers, real share clients, and ackproxy as a program
// between them. README.md says how to run them.
package e2e
