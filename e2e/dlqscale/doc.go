// Package dlqscale measures the dlq commands on large topics, beside a bare reader of the same topics. "make dlq-scale"
// and "make dlq-ui-scale" run it.
package dlqscale
