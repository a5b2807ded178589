package executor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A home is the home directory of an isolated worker, which cannot use the user's. A nil home means that the worker
// keeps the $HOME that it has.
type home struct {
	path string // the value of $HOME

	// scratch is the pilot's directory that is empty before each task. It is either the home directory itself, or the
	// cache in the home directory of an image.
	scratch taskTemp
	links   []wire.Link // lead from scratch to the mounts of --bind
}

// makeHome chooses the home directory of an isolated worker: that of --env, that of the image, or an empty temporary
// one. The files that --bind takes from the user's home directory appear in it.
func makeHome(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	if !l.plan.Root.IsIsolated() || l.plan.Root.HasKernel() {
		return nil, nil
	}

	scratch := l.x.temps.homeOf(l.spec.Slot)
	h := &home{path: cmp.Or(valueOf(w.program.Env, "HOME"), imageHome(l.system)), scratch: taskTemp{path: scratch}}
	w.home = h
	userHome := filepath.Clean(l.x.Environment.getenv("HOME"))
	binds := bindsInHome(w.binds, userHome)
	hasWholeHome := slices.ContainsFunc(binds, func(b mountns.Bind) bool { return b.Path == "." })

	switch {
	case h.path == "" && hasWholeHome:
		h.path = userHome
	case h.path == "":
		h.path = scratch
		for _, b := range binds {
			h.links = append(h.links, wire.Link{Path: b.Path, Target: filepath.Join(userHome, b.Path)})
		}
	case l.plan.Root.IsOwn() && filepath.IsAbs(h.path):
		for _, b := range binds {
			b.Path = filepath.Join(h.path, b.Path)
			if b.Path != "/" && !l.entry.Shows(b) {
				l.mount(b)
			}
		}
	}

	isMounted := func(path string) bool {
		return slices.ContainsFunc(w.binds, func(b mountns.Bind) bool { return isBelow(path, b.Path) || isBelow(b.Path, path) })
	}
	remove := func() { _ = disk.Remove(scratch) } //nolint:forbidigo // its parent is the pilot's; after an error, it is removed with the session's
	if err := h.reset(); err != nil {
		return remove, fmt.Errorf("create the home directory: %w", err)
	}
	switch cache := filepath.Join(h.path, ".cache"); {
	case h.path == scratch:
		l.expose(scratch, readWrite)
	case len(binds) > 0 || h.path != imageHome(l.system) || !filepath.IsAbs(cache): // the home directory needs no separate cache
	case l.system.image.lacks(cache) && !isMounted(cache): // caches can be larger than the image's writable layer
		l.mount(mountns.Bind{Path: cache, Real: realPath(scratch)})
	}
	return remove, nil
}

// bindsInHome returns the parts of binds that are in the directory home. Their paths are relative to it, and
// parents come first.
func bindsInHome(binds []mountns.Bind, home string) (inHome []mountns.Bind) {
	if !filepath.IsAbs(home) || home == "/" {
		return nil
	}

	for _, b := range binds {
		if rest, ok := strings.CutPrefix(b.Path, home+"/"); ok {
			inHome = append(inHome, mountns.Bind{Path: rest, Real: b.Real, ReadOnly: b.ReadOnly})
		} else if isBelow(home, b.Path) && b.Real == realPath(b.Path) {
			inHome = append(inHome, mountns.Bind{Path: ".", Real: realPath(home), ReadOnly: b.ReadOnly})
		} else if b.Path == home {
			inHome = append(inHome, mountns.Bind{Path: ".", Real: b.Real, ReadOnly: b.ReadOnly})
		}
	}

	slices.SortStableFunc(inHome, func(a, b mountns.Bind) int { return len(a.Path) - len(b.Path) })
	return inHome
}

// imageHome returns the home directory that Docker would give to the programs of an image, or "" if there is none that
// they could use.
func imageHome(s workerSystem) string {
	if dir := valueOf(s.env, "HOME"); dir != "" || s.image == nil || !s.writable {
		return dir
	}

	user, _, _ := strings.Cut(cmp.Or(s.image.config.User, "0"), ":")
	for line := range strings.Lines(s.image.readText("/etc/passwd")) {
		const name, uid, dir = 0, 2, 5
		fields := strings.Split(line, ":")
		if len(fields) <= dir {
			continue
		}
		isUser := fields[name] == user || fields[uid] == user
		if isUser && filepath.IsAbs(fields[dir]) && !s.image.lacks(fields[dir]) {
			return fields[dir]
		}
	}
	return ""
}

func (h *home) variables() []string {
	if h == nil {
		return nil
	}
	return []string{"HOME=" + h.path}
}

// reset restores the state that the home directory had before the first task.
func (h *home) reset() error {
	if h == nil {
		return nil
	}
	if err := h.scratch.clear(); err != nil || len(h.links) == 0 {
		return err
	}

	root, err := disk.OpenRoot(h.scratch.path)
	if err != nil {
		return err
	}
	defer root.Close()
	for i, link := range h.links {
		isParent := func(earlier wire.Link) bool { return isBelow(link.Path, earlier.Path) }
		if slices.ContainsFunc(h.links[:i], isParent) {
			continue
		}
		if err := createLink(root, link); err != nil {
			return err
		}
	}
	return nil
}

// files returns the files that a process has left in a temporary home directory.
func (h *home) files() []string {
	if h == nil || h.path != h.scratch.path || h.scratch.isUnused() {
		return nil
	}
	root, err := disk.OpenRoot(h.path)
	if err != nil {
		return nil
	}
	defer root.Close()
	return discarded.Find(disk.FS{Dir: root}, "~", time.Time{}, nil)
}

// maxWarnedDirs is the number of directories after which the tasks of a slot get no further warning about discarded files.
const maxWarnedDirs = 8

// reportDiscardedFiles warns about the files that the program leaves in a temporary home directory or in its image.
// The tasks of a sweep get one warning for each directory.
func reportDiscardedFiles(_ context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	if !l.plan.Root.IsIsolated() {
		return nil, nil
	}

	var report *os.File
	if l.system.writable {
		report, err = os.Create(l.x.Dir.Own("discarded-" + l.spec.ID)) //nolint:forbidigo // the directory is the pilot's
		if err != nil {
			return nil, err
		}
		l.entry.Discarded = report.Name()
		undo = func() {
			report.Close()
			os.Remove(report.Name()) //nolint:forbidigo // as above
		}
	}

	home := w.home
	canBind := l.plan.Root.IsOwn()
	found := new(discards)
	w.discards = found
	var named []string // the directories of earlier warnings
	w.reviews = append(w.reviews, func(wire.Exit, *taskStream) []string {
		files := home.files()
		if report != nil {
			files = append(files, discarded.Take(report)...)
		}

		found.files = slices.Clone(files)
		files = slices.DeleteFunc(files, func(file string) bool { return slices.Contains(named, path.Dir(file)) })
		if len(files) == 0 || len(named) >= maxWarnedDirs {
			return nil
		}
		for _, file := range files {
			if !slices.Contains(named, path.Dir(file)) {
				named = append(named, path.Dir(file))
			}
		}
		return []string{hint.Add(discardedWarning(files, canBind), "if they are not results, select the results with --return")}
	})
	return undo, nil
}

// discardedWarning returns the warning about files that are not among a worker's results.
func discardedWarning(files []string, canBind bool) string {
	const shown = 3
	list := withoutNewlines(strings.Join(files[:min(len(files), shown)], ", "))
	if len(files) > shown {
		list += " and more"
	}

	advice := "write results to the working directory"
	if dir := path.Dir(files[0]); canBind && plainPath.MatchString(dir) {
		advice += fmt.Sprintf(", or add --bind ./%s:%s", path.Base(dir), dir)
	}
	return hint.Add("these files were written outside the working directory, and are discarded: "+list, advice)
}

// plainPath matches an absolute path that a job may write into a hint. With a comma or colon, it could add other binds.
var plainPath = lazyregexp.New(`^(/\w[\w.-]*)+$`)

// withoutNewlines keeps text from a job or image from adding lines, such as hints, to a message.
func withoutNewlines(text string) string { return strings.ReplaceAll(text, "\n", `\n`) }
