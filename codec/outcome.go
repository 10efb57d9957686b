package codec

import "fmt"

// Outcome says how a broker would treat a frame, and what is known about it.
type Outcome uint8

// The outcomes.
const (
	Exact     Outcome = iota // nothing left over, and Append gives the same bytes
	Tolerated                // a broker accepts it as decoded, but Append would give other bytes
	Anomalous                // a broker closes the connection
	Opaque                   // a key or version that this package does not decode
)

// String returns the outcome's name, as in the audit log and in the output of the command decode.
func (outcome Outcome) String() string {
	if int(outcome) < len(outcomeNames) {
		return outcomeNames[outcome]
	}
	return fmt.Sprintf("outcome(%d)", uint8(outcome))
}

var outcomeNames = [...]string{"exact", "tolerated", "anomalous", "opaque"}

// Problem says why a frame is Anomalous, or the first reason why it is Tolerated.
type Problem struct {
	Reason string // a short text, such as "short read: 16 bytes wanted, 3 left"
	At     int    // offset in the frame; the size prefix is at 0 to 3
	// path with Kafka's names, such as "Topics[0].Partitions[1].PartitionIndex"; empty if it concerns no field
	Field string
}

// Error returns the reason, the place and the field in one line.
func (problem *Problem) Error() string {
	if problem.Field == "" {
		return fmt.Sprintf("%s at byte %d", problem.Reason, problem.At)
	}
	return fmt.Sprintf("%s at byte %d (%s)", problem.Reason, problem.At, problem.Field)
}
