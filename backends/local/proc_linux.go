package local

import (
	"bytes"
	"os"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// startTime returns the start time of a live process, in clock ticks after the
// boot. Zombies do not count as alive.
func startTime(pid int) (uint64, bool) {
	p, err := procstat.Read(pid)
	return p.Start, err == nil && !p.Zombie
}

// bootID returns an identifier of the machine's current boot.
func bootID() string {
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(text) < 36 {
		return "unknown"
	}
	return strings.ReplaceAll(string(text[:13]), "-", "")
}

// members returns the live processes of jobs: each job's main process, and every process that has the
// job's mark in its environment.
func members(keys []key) []int {
	var pids []int
	var marks [][]byte
	for _, k := range keys {
		if k.alive() {
			pids = append(pids, k.pid)
		}
		marks = append(marks, []byte(markEnv+"="+k.mark))
	}

	entries, err := os.ReadDir("/proc")
	if err != nil {
		return pids
	}

	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}

		environ, err := os.ReadFile("/proc/" + e.Name() + "/environ")
		if err != nil || len(environ) == 0 {
			continue // gone, a zombie, or another user's
		}
		for _, mark := range marks {
			if bytes.Contains(environ, mark) {
				pids = append(pids, pid)
				break
			}
		}
	}

	return pids
}
