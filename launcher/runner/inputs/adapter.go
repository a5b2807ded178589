package inputs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
)

// An Adapter makes the files of a job fit for Unix. It corrects the scripts that were written on Windows, and restores
// the executable bits that only git knows. It also replaces Java's argument files by [workload.Job.ArgFiles].
// In a rerun, it undoes the results of the sweep itself. The user's files do not change. It is safe for concurrent use.
type Adapter struct {
	job   *workload.Job
	dir   string // holds the corrected copies; empty if none are written
	stdin string // the real path of the job's standard input, which is data

	mu       sync.Mutex
	index    *project.Index
	decided  map[string]command.Correction // by local path; omits the unchanged files
	reported int                           // the number of the files in order that have been reported
	order    []string                      // the keys of decided
	links    []string                      // the files that git has written in place of links; not yet reported
}

// NewAdapter returns the adapter for a job. It writes corrected copies to dir, which must exist until the job ends. An
// empty dir only describes the corrections.
func NewAdapter(job *workload.Job, dir string) *Adapter {
	a := &Adapter{job: job, dir: dir, index: project.NewIndex(job.PackagesFrom.Untrusted), decided: make(map[string]command.Correction)}
	if job.Stdin != "" {
		a.stdin, _ = staging.RealPath(job.Path(job.Stdin)) // reading the file reports the error
	}
	return a
}

// ScriptCopies returns the directory for the corrected scripts of a job, in the job's state directory.
func ScriptCopies(dir string) string { return filepath.Join(dir, "scripts") }

// Common is [staging.BuildOptions].Adapt for the files that every worker gets.
func (a *Adapter) Common(f staging.LocalFile) (staging.LocalFile, error) {
	f, err := a.withMode(f)
	f = a.withoutResult(f)
	if err != nil || f.Path == "" {
		return f, err
	}

	if text, ok := a.job.ArgFiles[f.Path]; ok && a.dir != "" {
		f.Path, err = a.store(f.Path, text)
		return f, err
	}
	return a.correct(f, f.Mode)
}

// Own returns [staging.BuildOptions].Adapt for the tasks' own files. It returns nil if no file can need a change, which
// saves resolving the path of each file.
func (a *Adapter) Own() func(staging.LocalFile) (staging.LocalFile, error) {
	if staging.HasModes && !a.job.EachHasScripts && !a.job.History.HasResults() {
		return nil
	}
	return a.own
}

func (a *Adapter) own(f staging.LocalFile) (staging.LocalFile, error) {
	f, err := a.withMode(f)
	f = a.withoutResult(f)
	if err != nil || f.Path == "" {
		return f, err
	}

	if !a.job.EachHasScripts {
		return f, nil
	}
	return a.correct(f, fs.ModePerm) // a shell also runs a script that is not executable
}

// withoutResult returns the file that a fresh run would send in place of f. It has no path if the sweep has created f.
// If the original of a replaced input is gone, withoutResult returns f; the review of a rerun refuses to send that.
func (a *Adapter) withoutResult(f staging.LocalFile) staging.LocalFile {
	h := a.job.History
	if h.IsResult(f.Path) {
		return staging.LocalFile{}
	}

	if h.IsReplaced(f.Path) {
		f.Path = cmp.Or(h.BackupOf(f.Path), f.Path)
	}
	return f
}

func (a *Adapter) withMode(f staging.LocalFile) (staging.LocalFile, error) {
	if staging.HasModes || f.Mode&0o111 != 0 {
		return f, nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	mode := a.index.Mode(f.Path)
	f.Mode |= mode.Perm()
	if mode == fs.ModeSymlink && !slices.Contains(a.links, f.Path) {
		a.links = append(a.links, f.Path)
	}
	return f, a.index.Err()
}

// correct returns the corrected copy of a script, or else f. It examines the file as if that had the given mode.
func (a *Adapter) correct(f staging.LocalFile, mode fs.FileMode) (staging.LocalFile, error) {
	text, correction := a.job.Scripts.Correct(f.Path, mode)
	if correction == command.Unchanged || f.Path == a.stdin {
		return f, nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.decided[f.Path]; !ok {
		a.order = append(a.order, f.Path)
	}
	a.decided[f.Path] = correction
	if text == nil || a.dir == "" {
		return f, nil
	}

	var err error
	f.Path, err = a.store(f.Path, text)
	return f, err
}

// store writes the corrected text of a script to a file with the script's modification time, and returns its path. It
// never changes an earlier copy, which pilots may be reading.
func (a *Adapter) store(script string, text []byte) (string, error) {
	info, err := os.Stat(script)
	if err != nil {
		return "", err
	}

	sum := blake3.Sum256(fmt.Appendf(nil, "%d %s", info.ModTime().UnixNano(), text))
	file := filepath.Join(a.dir, fmt.Sprintf("%x", sum[:16]))
	if old, err := os.Stat(file); err == nil && old.Size() == int64(len(text)) {
		return file, nil
	}
	return file, errors.Join(os.MkdirAll(a.dir, 0o700), os.WriteFile(file, text, 0o600), os.Chtimes(file, time.Time{}, info.ModTime()))
}

// Corrections describes the work of an [Adapter].
type Corrections struct {
	Scripts  []string // the local paths of the corrected scripts
	Notes    []string // messages about those
	Warnings []string // messages about the files that may need a correction too
}

// Report returns the corrections since the previous call.
func (a *Adapter) Report() (c Corrections) {
	a.mu.Lock()
	defer a.mu.Unlock()

	here := project.Resolved(a.job.Path("."))
	names := make(map[command.Correction][]string)
	for _, file := range a.order[a.reported:] {
		correction := a.decided[file]
		names[correction] = append(names[correction], project.Shown(here, file))
		if correction != command.Doubtful {
			c.Scripts = append(c.Scripts, file)
		}
	}
	a.reported = len(a.order)

	subject := func(list []string) string {
		if len(list) == 1 {
			return list[0] + " has"
		}
		return shortlist.Of(slices.Sorted(slices.Values(list)), 3) + " have"
	}
	if list := names[command.LineEndings]; list != nil {
		c.Notes = append(c.Notes, subject(list)+" Windows line endings; the workers get a copy with Unix line endings")
	}
	if list := names[command.ByteOrderMark]; list != nil {
		c.Notes = append(c.Notes, subject(list)+" a byte order mark; the workers get a copy in plain UTF-8, with Unix line endings")
	}
	if list := names[command.Doubtful]; list != nil {
		text := subject(list) + " Windows line endings, which are not corrected in a file that the command passes to a program"
		c.Warnings = append(c.Warnings, hint.Add(text, "if the program runs such a file, save it with Unix (LF) line endings"))
	}

	if len(a.links) > 0 {
		for i, file := range a.links {
			a.links[i] = project.Shown(here, file)
		}
		text := "git has checked out symbolic links as text files, which workers get unchanged: " + shortlist.Of(a.links, 3)
		c.Warnings = append(c.Warnings, hint.Add(text, "turn on Windows' Developer Mode, and clone again with git clone -c core.symlinks=true"))
		a.links = nil
	}
	return c
}
