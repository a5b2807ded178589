package process

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// sharedFiles is the directory of POSIX shared memory objects.
const sharedFiles = "/dev/shm"

// systemV describes the kernel's tables of System V IPC objects. owner is the column with the owner's user
// ID. users is the column that is 0 for an unused object, or 0 if the table has no such column.
var systemV = []struct {
	path, command string
	owner, users  int
}{
	{"/proc/sysvipc/shm", "ipcrm -m ", 7, 6},
	{"/proc/sysvipc/sem", "ipcrm -s ", 4, 0},
	{"/proc/sysvipc/msg", "ipcrm -q ", 7, 0},
}

// SharedMemory is the set of this user's shared memory objects on this host: files in /dev/shm, and System
// V segments, semaphores and message queues. Programs that are killed leave such objects behind, and they
// use memory until the host reboots. They cannot be private to a worker, as its directory is, because
// cooperating programs use them to find each other.
type SharedMemory map[string]bool // keyed by the command that removes the object

// ListSharedMemory returns the user's current shared memory objects.
func ListSharedMemory() SharedMemory {
	seen := make(SharedMemory)
	entries, _ := os.ReadDir(sharedFiles)
	for _, e := range entries {
		info, err := e.Info()
		isOurFile := err == nil && info.Mode().IsRegular() && ours(info)
		if isOurFile && !strings.HasPrefix(e.Name(), "zorilla-") {
			seen["rm "+filepath.Join(sharedFiles, e.Name())] = true
		}
	}

	for _, v := range systemV {
		data, _ := os.ReadFile(v.path)
		for line := range bytes.Lines(data) {
			f := strings.Fields(string(line))
			isOurs := len(f) > v.owner && f[v.owner] == strconv.Itoa(os.Getuid())
			if isOurs && (v.users == 0 || f[v.users] == "0") {
				seen[v.command+f[1]] = true
			}
		}
	}
	return seen
}

// Leftovers returns the commands that remove the objects that were created since s was recorded and that no
// process uses.
func (s SharedMemory) Leftovers() (commands []string) {
	var used []byte
	for command := range ListSharedMemory() {
		if s[command] {
			continue
		}
		if path, ok := strings.CutPrefix(command, "rm "); ok {
			if used == nil {
				used = filesInUse()
			}
			if bytes.Contains(used, []byte(path+"\n")) {
				continue
			}
		}
		commands = append(commands, command)
	}
	return commands
}

func ours(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(st.Uid) == os.Getuid()
}

// filesInUse lists the files in shared memory that processes have open or mapped, one per line.
func filesInUse() []byte {
	list := []byte("\n")
	all, _ := processes()
	for _, p := range all {
		dir := fmt.Sprintf("/proc/%d/", p.PID)
		maps, _ := os.ReadFile(dir + "maps")
		for line := range bytes.Lines(maps) {
			if i := bytes.Index(line, []byte(sharedFiles+"/")); i >= 0 {
				list = append(list, line[i:]...)
			}
		}
		open, _ := os.ReadDir(dir + "fd")
		for _, fd := range open {
			if path, err := os.Readlink(dir + "fd/" + fd.Name()); err == nil && strings.HasPrefix(path, sharedFiles+"/") {
				list = append(append(list, path...), '\n')
			}
		}
	}
	return list
}
