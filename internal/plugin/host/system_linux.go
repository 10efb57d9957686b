package host

import "syscall"

// dieWithThread makes the kernel kill the process when the thread that started it ends, and so also when the host dies.
// See superviseProcess.
func dieWithThread(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
