//go:build !linux

package daemon

import (
	"errors"
	"net"
	"time"
)

func renice(int) error { return errors.New("priorities are not supported on this system") }

func matchPeerPriority(*net.UnixConn) {}

func cpuTime() time.Duration { return 0 }

// A hostLock does nothing here, because this system has no locks that work without a file.
type hostLock struct{ number int }

func lockOnHost(string, int) *hostLock { return new(hostLock) }

func (*hostLock) release() {}

func bindToCores([]int) {}
