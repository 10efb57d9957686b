package policy

// IntentObserver is an Observer that also sees acknowledgements before the broker does.
//
// Intend is called on the connection's request loop, after the policies have decided, and must return quickly. The
// outcome has no Reply yet. Observe gets the same outcome later. If Intend returns an error, all acknowledgements of
// the request are withheld.
type IntentObserver interface {
	Observer
	Intend(*Outcome) error
}

// Withhold changes the decision so that no acknowledgement is forwarded, as if the named policy had failed with
// FailRespond. If the request is too large to edit, the decision is to close the connection. It is for the proxy:
// observers must not change an outcome.
func (o *Outcome) Withhold(name string, cause error) {
	partitions, err := Asked(&o.Request)
	if o.Decision == nil {
		o.Decision = &Decision{Partitions: partitions}
	}

	d := o.Decision
	step := Step{Policy: name, Err: cause, Failed: FailRespond}
	if err != nil {
		d.Close = CloseBefore
		d.CloseAfter = 0
		step.Failed = FailClose
	}

	d.withholdRemainingAcks(name)
	d.Trail = append(d.Trail, step)
}
