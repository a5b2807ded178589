package guest

import "syscall"

// endWithParent returns the attributes of a pilot that leaves if this process is killed.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
