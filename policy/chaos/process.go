package chaos

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// ProcessFault is a fault of a consumer's process. Only "ackproxy chaos test" has such faults, because it starts the
// process.
type ProcessFault struct {
	Name  string        `yaml:"name" help:"name of the fault in the result"`
	Do    ProcessAction `yaml:"do" default:"kill" one:"kill,terminate,freeze" help:"kill and terminate: SIGKILL or SIGTERM, then a restart; freeze: SIGSTOP until the locks have expired"`
	After ProcessEvent  `yaml:"after" default:"delivery" one:"delivery,acknowledgement,work" help:"when the fault is injected. delivery: while the consumer holds a batch; acknowledgement: after the broker has applied an Accept, before the consumer gets the response; work: at a seeded moment while the consumer processes a record"`
	Nth   int           `yaml:"nth" default:"1" min:"1" help:"the nth such event since the previous fault"`
	Grace time.Duration `yaml:"grace" default:"30s" min:"1ms" max:"10m" help:"how long the consumer may take to stop after terminate"`
	Times int           `yaml:"times" default:"1" min:"1" max:"100" help:"how many times the fault is injected; with after: work, the moments are spread over the processing of a record"`
}

// ProcessAction is what happens to a process.
type ProcessAction uint8

// The actions.
const (
	Kill ProcessAction = iota
	Terminate
	Freeze
)

// ProcessEvent is what a ProcessFault waits for.
type ProcessEvent uint8

// The events.
const (
	AfterDelivery ProcessEvent = iota
	AfterAcknowledgement
	AfterWork
)

// Validate implements settings.Validator.
func (f *ProcessFault) Validate(errs *settings.Mistakes, key string) {
	if f.Name == "" && !errs.Has(key+".name") {
		errs.Add(key, "the fault has no name", "write one: the result names each fault")
	}
	if f.Do != Terminate && errs.Written(key+".grace") {
		errs.Add(key+".grace", "only terminate has a grace period", "remove it, or write do: terminate")
	}
}
