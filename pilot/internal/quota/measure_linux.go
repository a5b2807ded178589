package quota

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	tmpfsInodeBytes = 1 << 10 // kernel memory of one file in a tmpfs
	minFileBytes    = 4 << 10 // counted for an empty file or a link, so that the limit on bytes also limits inodes
	maxDepth        = 256     // a deeper directory counts as unreadable
)

// Processes measures the memory, threads and sessions of processes, which are given with their jobs.
//
// Memory includes swap, page tables, and the files in a sandbox's /tmp, /dev/shm and writable layer. Such a file
// counts twice while it is mapped. Pages that processes share are counted once only if the total may exceed
// memoryLimit, because that measurement is slow.
func Processes(jobs map[int]wire.JobID, memoryLimit int64) Usage {
	u := make(Usage)
	sessions := make(map[int]bool)
	devices := make(map[uint64]bool)
	privateFiles("/", devices) // the host's own file systems do not count
	resident := make(map[int]int64, len(jobs))

	for pid, job := range jobs {
		p, err := procstat.Read(pid)
		if err != nil {
			continue
		}
		dir := liveThread(p)
		status := readSizes(dir + "/status")
		resident[pid] = status["RssAnon"] + status["RssShmem"] + status["VmSwap"]
		u.Add(job, Memory, resident[pid]+status["VmPTE"]+privateFiles(dir+"/root/", devices))
		u.Add(job, Threads, int64(p.Threads))
		if !sessions[p.Session] {
			sessions[p.Session] = true
			u.Add(job, Sessions, 1)
		}
	}

	if u.Total(Memory) <= memoryLimit {
		return u
	}
	for pid, counted := range resident {
		p, err := procstat.Read(pid)
		if err != nil {
			u.Add(jobs[pid], Memory, -counted)
			continue
		}
		sizes := readSizes(liveThread(p) + "/smaps_rollup")
		if anonymous, ok := sizes["Pss_Anon"]; ok {
			u.Add(jobs[pid], Memory, anonymous+sizes["Pss_Shmem"]+sizes["SwapPss"]-counted)
		}
	}
	return u
}

// liveThread returns the directory in /proc that describes a process. If the main thread has exited, only the
// directories of the other threads show the memory and the files.
func liveThread(p procstat.Process) string {
	dir := "/proc/" + strconv.Itoa(p.PID)
	if !p.Zombie || p.Threads < 2 {
		return dir
	}
	threads, _ := procstat.List(dir + "/task") // the process may have ended
	for _, t := range threads {
		if !t.Zombie {
			return dir + "/task/" + strconv.Itoa(t.PID)
		}
	}
	return dir
}

// readSizes returns, in bytes, the values of the lines "NAME: N kB" in a file of /proc. The result is empty if the
// file cannot be read.
func readSizes(path string) map[string]int64 {
	data, _ := os.ReadFile(path)
	sizes := make(map[string]int64)
	for line := range bytes.Lines(data) {
		line, ok := bytes.CutSuffix(line, []byte(" kB\n"))
		if !ok {
			continue
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		kib, _ := strconv.ParseInt(string(bytes.TrimSpace(value)), 10, 64)
		sizes[string(name)] = kib << 10
	}
	return sizes
}

// privateFiles returns the memory of the file systems that a sandbox mounts below root. It omits the devices in
// seen, and adds the others to it.
func privateFiles(root string, seen map[uint64]bool) (used int64) {
	for _, name := range []string{".", "tmp", "dev"} {
		var file unix.Stat_t
		if unix.Stat(root+name, &file) != nil || seen[file.Dev] {
			continue
		}
		seen[file.Dev] = true
		var s unix.Statfs_t
		if unix.Statfs(root+name, &s) == nil && (s.Type == unix.TMPFS_MAGIC || s.Type == unix.OVERLAYFS_SUPER_MAGIC) {
			used += int64(s.Blocks-s.Bfree)*int64(s.Bsize) + int64(s.Files-s.Ffree)*tmpfsInodeBytes //nolint:unconvert // the type depends on the architecture
		}
	}
	return used
}

// unreadableGrace is the time for which the descriptors of a job's process may be unreadable. Those of an ordinary
// program are unreadable from its fork by the sandbox's helper until its exec.
const unreadableGrace = 3 * time.Second

// A Scanner measures disk space repeatedly. The zero value is ready for use. It is not safe for concurrent use.
type Scanner struct {
	unreadableSince map[int]time.Time // by process ID
}

// Files measures the disk space below root, and that of the deleted files that processes have open. A directory
// in dirs and all files below it belong to its job.
func (sc *Scanner) Files(now time.Time, root string, dirs map[string]wire.JobID, processes map[int]wire.JobID) Usage {
	s := scan{usage: make(Usage), dirs: dirs, seen: make(map[uint64]bool)}
	var top unix.Stat_t
	if unix.Stat(root, &top) != nil {
		return s.usage
	}
	s.directory(unix.AT_FDCWD, root, root, wire.JobID{}, 0)

	unreadableSince := make(map[int]time.Time)
	for pid, job := range processes {
		if hidden := s.deletedFiles(pid, job, top.Dev); !hidden {
			continue
		}
		unreadableSince[pid] = cmp.Or(sc.unreadableSince[pid], now)
		if now.Sub(unreadableSince[pid]) >= unreadableGrace {
			s.usage.Add(job, Unreadable, 1)
		}
	}
	sc.unreadableSince = unreadableSince
	return s.usage
}

// A scan is one measurement of disk space.
type scan struct {
	usage Usage
	dirs  map[string]wire.JobID
	seen  map[uint64]bool // inodes that have been counted
}

func (s *scan) add(job wire.JobID, file *unix.Stat_t) {
	size := file.Blocks * 512
	if s.seen[file.Ino] {
		size = 0
	}
	s.seen[file.Ino] = true
	s.usage.Add(job, Disk, max(size, minFileBytes))
}

// directory adds the entries of the directory name in parent, whose full name is path. It follows no links.
func (s *scan) directory(parent int, name, path string, job wire.JobID, depth int) {
	if owner, ok := s.dirs[path]; ok {
		job = owner
	}

	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		s.failed(job, err)
		return
	}
	dir := os.NewFile(uintptr(fd), path)
	defer dir.Close()

	if depth == maxDepth {
		s.usage.Add(job, Unreadable, 1)
		return
	}

	names, _ := dir.Readdirnames(-1) // the directory may have been removed
	for _, name := range names {
		var file unix.Stat_t
		if err := unix.Fstatat(fd, name, &file, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			s.failed(job, err)
			continue
		}
		s.add(job, &file)
		if file.Mode&unix.S_IFMT == unix.S_IFDIR {
			s.directory(fd, name, filepath.Join(path, name), job, depth+1)
		}
	}
}

// failed records an error that could hide files. The other errors mean that a file was removed or replaced.
func (s *scan) failed(job wire.JobID, err error) {
	if errors.Is(err, fs.ErrPermission) {
		s.usage.Add(job, Unreadable, 1)
	}
}

// deletedFiles adds the open files of a process that are on device and have no name. It reports whether the
// process belongs to a job and hides its descriptors.
func (s *scan) deletedFiles(pid int, job wire.JobID, device uint64) (hidden bool) {
	p, err := procstat.Read(pid)
	if err != nil {
		return false
	}
	dir := liveThread(p)
	descriptors, err := os.ReadDir(dir + "/fd")
	if errors.Is(err, fs.ErrPermission) {
		// The descriptors of an exiting process are unreadable too, but that process has no memory.
		return job != (wire.JobID{}) && len(readSizes(dir+"/status")) > 0 && !isHelper(dir)
	}

	for _, d := range descriptors {
		var file unix.Stat_t
		if unix.Stat(dir+"/fd/"+d.Name(), &file) == nil && file.Nlink == 0 && file.Dev == device {
			s.add(job, &file)
		}
	}
	return false
}

// isHelper reports whether a directory of /proc belongs to process 1 of a PID namespace. That is the helper of a
// sandbox, which is not dumpable. A job cannot create such a namespace.
func isHelper(dir string) bool {
	status, _ := os.ReadFile(dir + "/status")
	_, rest, _ := strings.Cut(string(status), "\nNStgid:")
	ids, _, _ := strings.Cut(rest, "\n")
	return strings.HasSuffix(ids, "\t1")
}

// The amounts that must remain free on the host. Each is at most a twentieth of the host's total.
const (
	memoryReserve = 256 << 20
	diskReserve   = 1 << 30
	inodeReserve  = 50_000
)

// Reserves returns an Excess if the host is nearly out of memory, or the file system of dir is nearly full.
// Otherwise it returns nil.
func Reserves(dir string) *Excess {
	var disk unix.Statfs_t
	_ = unix.Statfs(dir, &disk) // a file system without a size needs no reserve
	return shortage(&disk, readSizes("/proc/meminfo"))
}

// shortage is [Reserves] for the figures of a file system and of /proc/meminfo.
func shortage(disk *unix.Statfs_t, memory map[string]int64) *Excess {
	block := uint64(disk.Bsize)
	if disk.Bavail*block < min(diskReserve, disk.Blocks*block/20) || disk.Ffree < min(inodeReserve, disk.Files/20) {
		return &Excess{Resource: Disk, Host: true}
	}
	if memory["MemAvailable"] < min(memoryReserve, memory["MemTotal"]/20) {
		return &Excess{Resource: Memory, Host: true}
	}
	return nil
}
