// Package host runs policies in their own processes, and restarts them when necessary. A Plugin implements
// policy.Policy and policy.Observer, so that callers need not know about the process. Read [Start] first.
//
// # Checks before a start
//
// The executable must have an absolute path and a known SHA-256 checksum. The same applies to other files with code,
// such as the script of an interpreter. Only root and our own user may be able to write to the files and to the
// directories above them. Otherwise the program could be replaced after the check. All checks run again at each start.
//
// # What a plugin gets
//
// A plugin gets a few harmless environment variables and those that its Spec names. It gets its configuration with a
// call, never in the environment. Its standard input ends when the host is gone, so that every language can detect that
// with a read. It gets a directory for its socket. Both sides authenticate with certificates that are created for each
// start.
//
// # What a plugin can do to the host
//
// A plugin can fail, but it cannot harm the host. Its output is limited in line length and rate. Its messages are
// limited in size, and its verdicts are checked. The host kills it, with its process group, if it does not start, does
// not respond to health checks, or ends a stream. Each call ends at its deadline. The host restarts a process that has
// ended, and waits longer each time. After several starts that never became healthy, it tries only every half minute.
//
// Plugins need Unix. On Linux, they end with the host even if the host is killed. On other systems, a plugin must watch
// its standard input, which the SDK does.
//
// This package is plumbing. docs/library.md lists the packages for users.
package host
