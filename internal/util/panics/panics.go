// Package panics keeps a bug in a reader of the audit log from ending its process, which may be a proxy.
package panics

import (
	"fmt"
	"maps"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// Error is a recovered panic.
type Error struct {
	Value any
	Stack []byte // of the goroutine that has panicked
}

// Error returns the value and the stack.
func (e *Error) Error() string { return fmt.Sprintf("panic: %v\n%s", e.Value, e.Stack) }

// catch calls work, and returns its panic or nil.
func catch(work func()) (caught *Error) {
	defer func() {
		switch value := recover().(type) {
		case nil:
		case *Error: // from a Relay
			caught = value
		default:
			caught = &Error{Value: value, Stack: debug.Stack()}
		}
	}()
	work()
	return nil
}

// Relay carries a panic from a goroutine to the goroutine that waits for it, which can then recover. The zero value is
// ready, and safe for concurrent use.
type Relay struct{ first atomic.Pointer[Error] }

// Catch calls work, and keeps its panic for Repanic.
func (r *Relay) Catch(work func()) {
	if caught := catch(work); caught != nil {
		r.first.CompareAndSwap(nil, caught)
	}
}

// Repanic panics with the first panic that Catch has kept, if there is one.
func (r *Relay) Repanic() {
	if caught := r.first.Load(); caught != nil {
		panic(caught)
	}
}

// repeatInterval is how long a Log is silent about a subject after a message. The web UI repeats its work each second.
const repeatInterval = 10 * time.Minute

// Log recovers panics, and prints them with their stacks. It is safe for concurrent use. A nil Log recovers nothing, so
// that tests see every panic.
type Log struct {
	printMessage func(string)

	mu        sync.Mutex
	printedAt map[string]time.Time // by subject
}

// NewLog returns a Log that gives its messages to printMessage. A message has several lines.
func NewLog(printMessage func(string)) *Log {
	return &Log{printMessage: printMessage, printedAt: map[string]time.Time{}}
}

// Catch calls work, and returns its panic or nil. It prints nothing.
func (l *Log) Catch(work func()) *Error {
	if l == nil {
		work()
		return nil
	}
	return catch(work)
}

// Guard calls work, and reports whether it has returned. If it has panicked, Guard prints that.
func (l *Log) Guard(subject string, work func()) (ok bool) {
	caught := l.Catch(work)
	if caught != nil {
		l.Print(subject, caught)
	}
	return caught == nil
}

// Print prints a panic, unless it has lately printed one for the subject, such as "the web UI".
func (l *Log) Print(subject string, caught *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	maps.DeleteFunc(l.printedAt, func(_ string, at time.Time) bool { return time.Since(at) >= repeatInterval })
	if _, isRecent := l.printedAt[subject]; isRecent {
		return
	}
	l.printedAt[subject] = time.Now()
	l.printMessage(fmt.Sprintf("internal error in %s (please report this bug): %v", subject, caught))
}
