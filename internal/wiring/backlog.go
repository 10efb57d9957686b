package wiring

// Backlog lets this module ask an audit log whether lines wait for a sink. The log embeds it under an unexported name, so other
// modules see no new field or method.
type Backlog struct{ check func() bool }

// NewBacklog returns a Backlog that asks check.
func NewBacklog(check func() bool) Backlog { return Backlog{check} }

func (b Backlog) hasWaitingEvents() bool { return b.check() }

// LinesWait asks the Backlog of a log.
func LinesWait(log interface{ hasWaitingEvents() bool }) bool { return log.hasWaitingEvents() }
