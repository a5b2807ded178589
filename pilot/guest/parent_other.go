//go:build !linux

package guest

import "syscall"

// endWithParent returns no attributes, because [CheckSystem] refuses this system.
func endWithParent() *syscall.SysProcAttr { return nil }
