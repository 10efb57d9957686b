// Package outbox keeps the dead letters that their topic has not taken in time, and delivers them later, in order.
//
// [Outbox] owns the open spool, the file that says which cluster each queue is for, and the goroutines that deliver and
// repair. It knows no request and no group. It produces through the senders in its [Config], and reports through the
// functions there.
package outbox
