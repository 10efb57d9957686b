package wiring

// Backlog lets this module ask an audit log whether events wait for a sink. The log embeds it under an unexported name,
// so other modules see no new field or method.
type Backlog struct{ check func() bool }

// NewBacklog returns a Backlog that calls check.
func NewBacklog(check func() bool) Backlog { return Backlog{check} }

func (b Backlog) hasWaitingEvents() bool { return b.check() }

// HasWaitingEvents reports whether events of an audit log wait for a sink.
func HasWaitingEvents(log interface{ hasWaitingEvents() bool }) bool { return log.hasWaitingEvents() }
