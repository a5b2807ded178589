package enter

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// HideSockets hides the host's Unix sockets in the read-only mounts of a sandbox, because such a mount does not stop a
// program from connecting. A socket remains visible if it is a mount itself, or is in a writable one.
//
// A search of all mounts could take minutes, so HideSockets asks the kernel which sockets are bound. It therefore misses
// the sockets of other network namespaces, and those that are created later.
func (s *Spec) HideSockets() {
	if !s.Sandbox.HasNamespaces() { // the program cannot connect to files at that level
		return
	}

	for _, dir := range socketDirs() {
		isWritable := func(b mountns.Bind) bool { return !b.ReadOnly && isBelow(dir, b.Real) }
		if !s.Contains(dir) || slices.ContainsFunc(s.Mounts, isWritable) {
			continue
		}

		// List the directory, because some servers rename their socket, as ssh does.
		entries, _ := os.ReadDir(dir) // the program cannot list the directory either
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if e.Type() == fs.ModeSocket && !slices.Contains(s.Hidden, path) {
				s.Hidden = append(slices.Clip(s.Hidden), path)
			}
		}
	}
}

// socketDirs returns the directories in which the sockets of this network namespace were bound, without links.
func socketDirs() []string {
	table, _ := os.ReadFile("/proc/net/unix") // a sandbox with namespaces needs /proc
	dirs := make(map[string]bool)
	workingDirs := sync.OnceValue(func() []string {
		links, _ := filepath.Glob("/proc/[0-9]*/cwd") // the pattern is valid
		return links
	})

	for _, match := range boundSocket.FindAllStringSubmatch(string(table), -1) {
		name := match[1]
		if filepath.IsAbs(name) {
			dirs[filepath.Dir(name)] = true
			continue
		}
		for _, link := range workingDirs() {
			if base, err := os.Readlink(link); err == nil {
				dirs[filepath.Dir(filepath.Join(base, name))] = true
			}
		}
	}

	var real []string
	for dir := range dirs {
		real = append(real, realPath(dir))
	}
	slices.Sort(real)
	return slices.Compact(real)
}

// boundSocket matches a line of /proc/net/unix for a socket with a path; see proc_net(5).
var boundSocket = lazyregexp.New(`(?m)^[0-9a-f]+:(?: +[0-9A-F]+){6} ([^@\n].*)$`)
