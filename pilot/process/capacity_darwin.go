package process

import (
	"runtime"

	"golang.org/x/sys/unix"
)

func measure() Capacity {
	c := Capacity{Cores: runtime.NumCPU(), Machine: runtime.NumCPU()}
	if n, err := unix.SysctlUint64("hw.memsize"); err == nil {
		c.Memory = int64(n)
	}
	return c
}
