package project

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// AddPerTask registers a sweep value that may name a file. The file is sent only to the tasks that have this
// value, and not with its directory, unless [Project.Shared] reports true. AddPerTask returns the argument to
// pass to such a task, and the file's path in the worker's directory. The path is empty if the value names
// no local file.
func (p *Project) AddPerTask(value string) (word, at string) {
	if value == "" || len(value) > wire.MaxPath || strings.ContainsAny(value, "\x00\n") {
		return value, ""
	}
	typed, portable := p.absolute(value)
	if _, err := os.Stat(typed); err != nil || p.isBound(value) && !inProject(p.Root, typed) {
		return value, ""
	}
	file, direct := p.route(typed)
	if file == p.Root {
		return value, "" // the project directory is sent to all tasks
	}
	at = p.at(file)
	p.perTask[at] = file
	if direct && portable {
		return value, at
	}
	return mark(at), at
}

// Companions returns the extra files that a task needs with its --each file, whose path at is a result of
// [Project.AddPerTask]. They are index files that are not sent to all tasks anyway and, if at is a
// directory, the links that lead out of it, which are sent as copies. The paths have slashes and are
// relative to the parent of at. Companions may be called concurrently after [Project.Scan].
func (p *Project) Companions(at string) []string { return p.companionFiles[at] }

// Shared reports whether a file that was given to [Project.AddPerTask] is sent to every task nevertheless,
// because the command also names it or a link leads to it. It is valid after [Project.Scan].
func (p *Project) Shared(at string) bool { return p.shared[at] }

// share decides which of the per-task files must be sent to every task.
func (p *Project) share() {
	if len(p.perTask) == 0 {
		return
	}
	holdsCommon := make(map[string]bool)
	for at := range p.common {
		for ; at != "" && !holdsCommon[at]; at = parent(at) {
			holdsCommon[at] = true
		}
	}
	byDir := make(map[string][]string)
	for _, at := range slices.Sorted(maps.Keys(p.perTask)) {
		dir := p.commonAbove(at)
		switch {
		case holdsCommon[at], dir != "" && !in(p.Root, p.perTask[at]):
			p.shared[at] = true
			p.send(p.perTask[at])
		case dir != "":
			byDir[dir] = append(byDir[dir], at)
		}
	}
	// Send a directory's per-task files to every task only if they are within the size limits. They may be
	// huge, and the command may name the directory only to write there.
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		var total amount
		if slices.ContainsFunc(byDir[dir], func(at string) bool { return !measure(p.perTask[at], &total) }) {
			p.notes = append(p.notes, fmt.Sprintf("each task gets only its own --each file from %s, because the files are too large to send to every task", p.shown(dir)))
			continue
		}
		for _, at := range byDir[dir] {
			p.shared[at] = true
			p.name(at)
		}
	}
}

// commonAbove returns the nearest directory above a path that every task needs, or "".
func (p *Project) commonAbove(at string) string {
	at = parent(at)
	for at != "" && !p.common[at] {
		at = parent(at)
	}
	return at
}

// findCompanions computes the results of [Project.Companions] after the walk.
func (p *Project) findCompanions() {
	p.companionFiles = make(map[string][]string)
	var broken []string
	for at, file := range p.perTask {
		isImage := p.image.Path != "" && Real(file) == Real(p.image.Path) // no task gets it as a file
		if p.shared[at] || isImage {
			continue
		}
		copied, others := p.linksOutOf(file)
		for _, name := range copied {
			p.companionFiles[at] = append(p.companionFiles[at], path.Join(path.Base(at), name))
		}
		for _, name := range others {
			broken = append(broken, Shown(p.workDir, filepath.Join(file, name)))
		}
		for _, other := range p.companions(file) {
			to := p.at(other)
			if !p.sent(other) && p.perTask[to] == "" {
				p.companionFiles[at] = append(p.companionFiles[at], path.Base(to))
			}
		}
	}
	if n := len(broken); n > 0 {
		problem := "will work only at sites that have the target at the same path"
		if p.untrusted.IsSet() {
			problem = "will not work in a sandbox, unless --bind or --input names the target"
		}
		p.notes = append(p.notes, fmt.Sprintf("%d symbolic %s in the --each directories, such as %s, %s", n, format.Plural(n, "link"), slices.Min(broken), problem))
	}
}

// linksOutOf returns the symbolic links below dir whose targets are outside dir, as paths relative to dir.
// The result files has the links to regular files that may be sent, and others has the rest.
func (p *Project) linksOutOf(dir string) (files, others []string) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return nil, nil
	}
	dir = Real(dir)
	filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // the task reports unreadable files
		if err != nil || d.Type()&fs.ModeSymlink == 0 {
			return nil
		}
		target := Real(file)
		info, err := os.Stat(target)
		switch {
		case err != nil || in(dir, target):
		case info.Mode().IsRegular() && !isSystem(target) && !p.isRestricted(target) && p.untrusted.Allows(target):
			files = append(files, slashed(dir, file))
		default:
			others = append(others, slashed(dir, file))
		}
		return nil
	})
	return files, others
}
