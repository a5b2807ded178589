package local

import (
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// detached gives a process its own group and a hidden console. Without any console, each of its children would open
// a window.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.CREATE_NO_WINDOW}
}

// killGroup kills a process. Its descendants end when its job object is closed.
func killGroup(p *os.Process) { _ = p.Kill() } // the process may have ended

// signal kills a process. Windows has no signal that asks it to end.
func signal(pid int, _ bool) {
	if p, err := os.FindProcess(pid); err == nil {
		killGroup(p)
		_ = p.Release()
	}
}

func exitCode(st *os.ProcessState) int {
	if st == nil {
		return -1
	}
	return st.ExitCode()
}

// startTime returns the start time of a live process, in units of 100 ns.
func startTime(pid int) (uint64, bool) {
	h, err := windows.OpenProcess(windows.PROCESS_QUERY_LIMITED_INFORMATION, false, uint32(pid))
	if err != nil {
		return 0, false
	}
	defer windows.CloseHandle(h)
	var created, exited, kernel, user windows.Filetime
	if err := windows.GetProcessTimes(h, &created, &exited, &kernel, &user); err != nil {
		return 0, false
	}
	alive := exited.HighDateTime == 0 && exited.LowDateTime == 0
	return uint64(created.HighDateTime)<<32 | uint64(created.LowDateTime), alive
}

// bootID returns a constant. Start times are absolute on Windows, so boots need no ID.
func bootID() string { return "windows" }

// members returns the live processes of jobs.
func members(keys []key) []int {
	var pids []int
	for _, k := range keys {
		if k.alive() {
			pids = append(pids, k.pid)
		}
	}
	return pids
}
