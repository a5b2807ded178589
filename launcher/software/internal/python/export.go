package python

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/tool"
)

// An Export describes how Poetry or a similar tool prints its lock file as a list of requirements. Only the tool
// itself interprets that file.
type Export struct {
	Program  string
	Args     []string
	Probe    []string // arguments that succeed if the installed program can export; nil if it always can
	Packages []string // the packages that provide the program, if the installed one is missing or cannot export
	Manifest string   // the path of the file from which the lock was made
	Own      string   // the name of the project's own package, if the tool would install it
}

// Exported returns the source for the lock file at path, which a tool exports.
func (o *Finder) Exported(path string, e *Export) source.Source {
	return &packageSource{o: o, kind: exported, path: path, export: e}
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
		operator, bound, hasPatch := m[1], minorOf(m[2]), m[3] != ""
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
func (e *Export) run(w *Preparer) ([]string, error) {
	dir := filepath.Dir(e.Manifest)
	c := tool.Command{Program: e.Program, Args: e.Probe, Dir: dir}
	_, err := exec.LookPath(e.Program)
	if err == nil && e.Probe != nil && !w.Tools.Confines() {
		_, err = w.Tools.Run(w.Ctx, c)
	}

	c.Args = e.Args
	if err != nil || w.Tools.Confines() {
		args := []string{"tool", "run", "--quiet", "--no-build", "--from", e.Packages[0]}
		for _, name := range e.Packages[1:] {
			args = append(args, "--with", name)
		}
		c = w.uv.command(dir, slices.Concat(args, []string{e.Program}, e.Args)...)
		c.Reads = append(slices.Clip(c.Reads), e.Manifest)
	}

	w.Report("exporting the lock file with " + e.Program)
	out, err := w.Tools.Run(w.Ctx, c)
	if err != nil {
		return nil, hint.Errorf(err, "run %s install, and then try again", e.Program)
	}

	// The user's settings may name a mirror of the default index.
	return slices.DeleteFunc(strings.Split(string(out.Stdout), "\n"), defaultIndex.MatchString), nil
}

var (
	defaultIndex = lazyregexp.New(`^(-i|--index-url|--extra-index-url)[ =]https://pypi\.org/simple/?\s*$`)
	// hashedPin matches a requirement with its continuation lines, and captures its name.
	hashedPin = lazyregexp.New(`(?m)^([\w.-]+)(?:.*\\\r?\n)*.*--hash=.*`)
)

// packages returns the locked packages for the platform and a Python version. The export has no URLs, so uv looks the
// files up in their indexes. Files whose hashes are not in the lock are omitted.
func (e *Export) packages(w *Preparer, version string) ([]LockedPackage, error) {
	lines, err := e.run(w)
	if err != nil {
		return nil, err
	}
	text := strings.Join(lines, "\n")
	w.addLogins(text)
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

	hashes := make(map[string]string)
	for _, m := range hashedPin.FindAllStringSubmatch(text, -1) {
		hashes[pydist.Normalize(m[1])] += m[0]
	}
	for i := range list {
		p := &list[i]
		if hashes[p.Name] == "" || p.isDirect() {
			continue
		}

		isUnlocked := func(a cache.File) bool {
			return !strings.Contains(hashes[p.Name], "sha256:"+cmp.Or(a.Hashes["sha256"], "-"))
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
