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

// sharedFiles is where the system shows files in shared memory.
const sharedFiles = "/dev/shm"

// systemV are the lists of what programs share since System V: the field that has the owner, and
// one that must be 0 for what nobody uses, if there is such a field.
var systemV = []struct {
	path, command string
	owner, users  int
}{
	{"/proc/sysvipc/shm", "ipcrm -m ", 7, 6},
	{"/proc/sysvipc/sem", "ipcrm -s ", 4, 0},
	{"/proc/sysvipc/msg", "ipcrm -q ", 7, 0},
}

// SharedMemory is what this user has in this host's shared memory: files in /dev/shm, and
// segments, semaphores and message queues of System V. Programs that are killed leave it there, and it takes memory until
// the host starts anew. It cannot be a worker's own as its directory is: programs that work
// together find each other there.
type SharedMemory map[string]bool // by the command that removes it

// SeeSharedMemory looks at it now.
func SeeSharedMemory() SharedMemory {
	seen := make(SharedMemory)
	entries, _ := os.ReadDir(sharedFiles)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && ours(info) && !strings.HasPrefix(e.Name(), "zorilla-") {
			seen["rm "+filepath.Join(sharedFiles, e.Name())] = true
		}
	}
	for _, v := range systemV {
		data, _ := os.ReadFile(v.path)
		for line := range bytes.Lines(data) {
			f := strings.Fields(string(line))
			if len(f) > v.owner && f[v.owner] == strconv.Itoa(os.Getuid()) && (v.users == 0 || f[v.users] == "0") {
				seen[v.command+f[1]] = true
			}
		}
	}
	return seen
}

// Left returns the commands that remove what is there now, was not when s was seen, and
// which no process uses.
func (s SharedMemory) Left() (commands []string) {
	var used []byte
	for command := range SeeSharedMemory() {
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

// filesInUse lists the files in shared memory that processes have open or mapped, a line each.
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
