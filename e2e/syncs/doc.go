// Package syncs tests that stored files are synced. A killed process loses nothing without a sync, so only the system
// calls show whether a power failure would.
package syncs
