package executor

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// Limits on the work for each process.
const (
	maxWatchedPaths   = 8   // paths that are examined again after the exit
	maxWatchedEntries = 100 // entries of a directory whose modification times are compared
)

// hostPaths decides for one process whether each [wire.HostPath] is the host's file or a new output file. It
// reports afterwards if the program has treated the path differently.
type hostPaths struct {
	workDir  string
	written  string // the directory in which the pilot sees the files that are created in workDir
	isolated bool   // the process sees only those files of the host that are in binds
	binds    []mountns.Bind
	homes    func() (home, userHome string) // of the process, and of the pilot's user

	inputs  map[string]time.Time  // the lastChange of each file of the host that is used
	outputs map[wire.HostPath]int // the number of entries in the directory of each output
}

// expandArgs replaces the placeholders for paths in the arguments of l's process.
func expandArgs(w workerSettings, l *launch, argv []string) []string {
	l.hostPaths = hostPaths{
		workDir:  w.dir.Path(),
		written:  writtenDir(w),
		isolated: l.plan.Root.IsIsolated(),
		binds:    w.binds,
		homes: func() (home, userHome string) {
			return cmp.Or(valueOf(l.spec.Env, "HOME"), valueOf(l.spec.Common, "HOME")), l.x.Environment.getenv("HOME")
		},
	}
	return l.hostPaths.expand(argv)
}

// expand replaces the placeholders for paths in arguments.
func (h *hostPaths) expand(args []string) []string {
	expanded := make([]string, len(args))
	for i, arg := range args {
		expanded[i] = wire.ExpandHostPaths(arg, h.base)
	}
	return wire.ExpandDirMarks(h.workDir, expanded)
}

// base returns the directory to which the rest of p is appended.
func (h *hostPaths) base(p wire.HostPath) string {
	if h.inputs == nil {
		h.inputs = make(map[string]time.Time)
		h.outputs = make(map[wire.HostPath]int)
	}
	isWatched := len(h.inputs)+len(h.outputs) < maxWatchedPaths

	dir := ""
	if strings.HasPrefix(p.Path, "~") {
		dir, _ = h.homes()
	}
	if h.isolated && h.isBound(p) {
		return dir
	}
	if file := dir + p.Rest(); !h.isolated && existsOrMatches(file) {
		if isWatched {
			h.inputs[file] = lastChange(file)
		}
		return dir
	}

	if isWatched && !h.isolated {
		h.outputs[p] = h.countSiblings(p)
	}
	return h.workDir + "/" + p.Base
}

// isBound reports whether p is inside the target of a bind, with which the user has asked for the host's files.
func (h *hostPaths) isBound(p wire.HostPath) bool {
	file := p.Path
	if strings.HasPrefix(file, "~") {
		_, userHome := h.homes()
		file = userHome + p.Rest()
	}
	return slices.ContainsFunc(h.binds, func(b mountns.Bind) bool { return isBelow(filepath.Clean(file), b.Path) })
}

// warnings returns the warnings for a process that has exited. Set mustCreate if it should have created the
// output files.
func (h *hostPaths) warnings(mustCreate bool) (list []string) {
	for file, before := range h.inputs {
		if !lastChange(file).Equal(before) {
			text := fmt.Sprintf("the program changed this host's own %s, which is not returned", file)
			list = append(list, wire.Text(hint.Add(text, "to get the file, write to a path inside the project")))
		}
	}
	for p, before := range h.outputs {
		if mustCreate && h.countSiblings(p) == before {
			text := fmt.Sprintf("%s exists neither on your machine nor on this host, and the program did not create it", p.Path)
			list = append(list, wire.Text(hint.Add(text, "if it is an input, choose the site that has it with --site NAME")))
		}
	}
	return list
}

// countSiblings returns the number of entries in the worker's directory for the output p. A program may derive
// the names of its files from p, so any new entry counts as that output.
func (h *hostPaths) countSiblings(p wire.HostPath) int {
	entries, _ := os.ReadDir(filepath.Dir(filepath.Join(h.written, p.Base, p.Rest()))) // a missing directory is empty
	return len(entries)
}

// existsOrMatches reports whether path names a file, or is a pattern that matches one.
func existsOrMatches(path string) bool {
	if _, err := os.Stat(path); err == nil {
		return true
	}
	found, _ := filepath.Glob(path) // a malformed pattern matches nothing
	return len(found) > 0
}

// lastChange returns the modification time of a file, or the newest time of a directory and its first entries.
// It returns the zero time for a missing file.
func lastChange(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	newest := info.ModTime()
	if !info.IsDir() {
		return newest
	}

	dir, err := os.Open(path)
	if err != nil {
		return newest
	}
	defer dir.Close()
	entries, _ := dir.Readdir(maxWatchedEntries) // a partial list is good enough
	for _, e := range entries {
		if e.ModTime().After(newest) {
			newest = e.ModTime()
		}
	}
	return newest
}
