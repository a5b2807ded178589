package python

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// An Export describes how Poetry or a similar tool prints its lock file as a list of requirements. Only the tool
// itself interprets that file.
type Export struct {
	Program  string
	Args     []string
	Env      []string
	Probe    []string // arguments that succeed if the installed program can export; nil if it always can
	Verify   []string // arguments that fail if the lock file is outdated; nil if the export checks that itself
	Packages []string // the packages that provide the program, if the installed one is missing or cannot export
	Manifest string   // the path of the file from which the lock was made
	InCopy   bool     // the export changes the project, so it must run in a copy of the manifest and the lock file
	Relocks  bool     // the command would update an outdated lock file, or fail
	Own      string   // the name of the project's own package, if the tool would install it
}

// Exported returns the source for the lock file at path, which a tool exports.
func (finder *Finder) Exported(path string, e *Export) source.Source {
	return &packageSource{o: finder, kind: exported, path: path, export: e}
}

// lockedPython matches the supported versions of Python in the metadata of poetry.lock, pdm.lock and Pipfile.lock.
var lockedPython = lazyregexp.New(`(?s)(?:\[metadata\].*?(?:python-versions|requires_python) =|"python_version":) "([^"]*)"`)

// pythonBound matches one comparison in a range of Python versions, such as ">=3.10" or "~3.11".
var pythonBound = lazyregexp.New(`(>=|<=|==|~=|!=|[<>^~]|^) *(3\.\d+)(\.[\d*]+)?`)

// supportedPython returns the Python version that is nearest to preferred, such as "3.12", within a range such
// as ">=3.10,<3.13". Of several alternatives in the range, only the last one counts.
func supportedPython(preferred, versions string) string {
	minor := minorOf(preferred)
	last := strings.TrimSpace(versions[strings.LastIndex(versions, "|")+1:])
	for _, m := range pythonBound.FindAllStringSubmatch(last, -1) {
		operator := m[1]
		bound := minorOf(m[2])
		hasPatch := m[3] != ""
		switch {
		case operator == "", operator == "==", operator == "~", operator == "~=" && hasPatch:
			minor = bound
		case operator == "<" && (!hasPatch || m[3] == ".0"):
			minor = min(minor, bound-1)
		case operator == "<", operator == "<=":
			minor = min(minor, bound)
		case operator != "!=":
			minor = max(minor, bound)
		}
	}
	return fmt.Sprintf("3.%d", minor)
}

// run returns the lines that the tool prints. In a sandbox uv always provides the tool, because the user's own
// installation may be anywhere in the home directory.
func (e *Export) run(w *Preparer, lock string) (_ []string, err error) {
	dir := filepath.Dir(e.Manifest)
	if e.InCopy {
		if dir, err = w.copyFiles(e.Manifest, lock); err != nil {
			return nil, err
		}
	}

	c := tool.Command{Program: e.Program, Args: e.Probe, Dir: dir}
	_, err = exec.LookPath(e.Program)
	if err == nil && e.Probe != nil && !w.Tools.Confines() {
		_, err = w.Tools.Run(w.Ctx, c)
	}

	c.Args = nil
	if err != nil || w.Tools.Confines() {
		args := []string{"tool", "run", "--quiet", "--no-build", "--from", e.Packages[0]}
		for _, name := range e.Packages[1:] {
			args = append(args, "--with", name)
		}
		c = w.uv.command(dir, append(args, e.Program)...)
		c.Reads = append(slices.Clip(c.Reads), e.Manifest)
	}
	c.Env = append(slices.Clip(c.Env), e.Env...)
	if e.InCopy {
		c.Writes = []string{dir}
	}

	runWith := func(args []string) (tool.Output, error) {
		full := c
		full.Args = slices.Concat(c.Args, args)
		return w.Tools.Run(w.Ctx, full)
	}

	w.Report("exporting the lock file with " + e.Program)
	out, err := runWith(e.Args)
	if err != nil {
		return nil, hint.Errorf(err, "run %s install, and then try again", e.Program)
	}

	if e.Verify != nil && localfs.IsFile(e.Manifest) {
		_, err := runWith(e.Verify)
		if err != nil && e.Relocks {
			err = fmt.Errorf("%s does not match %s, so %s install would not use it: %w", filepath.Base(lock), filepath.Base(e.Manifest), e.Program, err)
			return nil, hint.Errorf(err, "run %s lock", e.Program)
		}
		if err != nil {
			text := fmt.Sprintf("workers get the packages of %s, which may not match %s: %v", filepath.Base(lock), filepath.Base(e.Manifest), err)
			w.Warn(hint.Add(text, "run "+e.Program+" lock"))
		}
	}

	// Local packages are named by their URLs. The user's settings may name a mirror of the default index.
	inURL := func(dir string) string { return (&url.URL{Path: filepath.ToSlash(project.Real(dir))}).EscapedPath() }
	text := strings.ReplaceAll(string(out.Stdout), inURL(dir), inURL(filepath.Dir(e.Manifest)))
	return slices.DeleteFunc(strings.Split(text, "\n"), defaultIndex.MatchString), nil
}

// copyFiles copies files of the project to a new temporary directory, and returns that directory.
func (prep *Preparer) copyFiles(files ...string) (string, error) {
	dir, err := os.MkdirTemp(prep.Scratch, "project-")
	if err != nil {
		return "", err
	}
	for _, file := range files {
		text, err := prep.Query.ReadText(file)
		if err := cmp.Or(err, os.WriteFile(filepath.Join(dir, filepath.Base(file)), text, 0o600)); err != nil {
			return "", err
		}
	}
	return dir, nil
}

var defaultIndex = lazyregexp.New(`^(-i|--index-url|--extra-index-url)[ =]https://pypi\.org/simple/?\s*$`)

// packages returns the packages of the lock file lock for the platform and a Python version. The export has no URLs, so uv looks the
// files up in their indexes. Files whose hashes are not in the lock are omitted.
func (e *Export) packages(w *Preparer, lock, version string) ([]LockedPackage, error) {
	lines, err := e.run(w, lock)
	if err != nil {
		return nil, err
	}
	w.addLogins(localfs.Expand(strings.Join(lines, "\n"), w.Getenv))
	file, err := w.tempList(lines)
	if err != nil {
		return nil, err
	}

	// The export does not say which index has a package. The hashes prevent a confusion.
	w.Report("looking up the locked versions in the package index")
	list, err := w.compile(version, filepath.Dir(e.Manifest), file, "--no-deps", "--no-sources", "--index-strategy", "unsafe-first-match")
	if err != nil {
		return nil, err
	}

	hashes, err := w.Query.ReadText(lock)
	if err != nil {
		return nil, err
	}
	isUnlocked := func(a cache.File) bool {
		return !bytes.Contains(hashes, []byte("sha256:"+cmp.Or(a.Hashes["sha256"], "-")))
	}
	for i := range list {
		p := &list[i]
		if p.isDirect() {
			continue
		}

		p.Wheels = slices.DeleteFunc(p.Wheels, isUnlocked)
		if p.Sdist != nil && isUnlocked(*p.Sdist) {
			p.Sdist = nil
		}
		if len(p.Wheels) == 0 && p.Sdist == nil {
			return nil, hint.Errorf(fmt.Errorf("no file of %s %s in the index has a locked hash", p.Name, p.Version), "if you trust the index, run %s lock", e.Program)
		}
	}
	return list, nil
}
