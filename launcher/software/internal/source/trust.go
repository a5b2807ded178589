package source

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// This file limits what this process itself reads for an untrusted project; see [Options.Untrusted]. Package tool
// confines all other programs.

// TrustHint is the hint of the errors that an untrusted project causes.
const TrustHint = "if you trust the project, add --build; to run it without its packages, add --packages none"

// CheckBuild returns an error if the project is untrusted. The action is one that would run the project's own code.
// That code would have the network, which its workers do not have.
func (q *Query) CheckBuild(action string) error {
	if !q.Untrusted.IsSet() {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%s would run code of the project on this machine", action), TrustHint)
}

// CheckRead returns an error if path exists, and an untrusted project must not make this process read it; see
// [project.Boundary.MayRead].
func (q *Query) CheckRead(path string) error {
	if _, err := os.Stat(path); err != nil || q.Untrusted.MayRead(path) {
		return nil
	}
	if q.Untrusted.Leaves(path) {
		return errLinkLeaves(path)
	}
	err := fmt.Errorf("%s is outside the project, so a sandbox does not get it", project.Real(path))
	return hint.Errorf(err, "start in the project's own directory; "+TrustHint)
}

// ReadText reads a text file that passes [Query.CheckRead].
func (q *Query) ReadText(path string) ([]byte, error) {
	if err := q.CheckRead(path); err != nil {
		return nil, err
	}
	return localfs.ReadText(path)
}

// ReadScript is like [Query.ReadText] for an optional small file. It returns "" if the file cannot be read.
func (q *Query) ReadScript(path string) string {
	if !q.Untrusted.MayRead(path) {
		return ""
	}
	return localfs.ReadScript(path)
}

// checkFile returns an error if the source is untrusted, and a package is a local file outside the project.
func (p *Plan) checkFile(f cache.File) error {
	if !p.Untrusted || f.LocalPath() == "" {
		return nil
	}
	return p.Query.Untrusted.Check(f.LocalPath())
}

// LocalFile returns a package file on this machine, with its size and hash.
func (p *Plan) LocalFile(path string) (cache.File, error) {
	if err := p.checkFile(cache.File{Path: path}); err != nil {
		return cache.File{}, err
	}
	return cache.LocalFile(path)
}

// Getenv returns the value of a variable that one of the project's files names. An untrusted project gets only
// the variables of --env.
func (p *Plan) Getenv(name string) string {
	value := p.Query.Getenv(name)
	isAllowed := !p.Query.Untrusted.IsSet() || slices.Contains(p.Query.GrantedVariables, name)
	if value == "" || isAllowed {
		return value
	}
	if !slices.Contains(p.withheld, name) {
		p.withheld = append(p.withheld, name)
	}
	return ""
}

// Explain returns the error of planning or executing with the source's label, and with the limits of an untrusted
// project that may have caused it. If err is nil, it warns about the variables that the project did not get.
func (p *Plan) Explain(err error) error {
	text := "the project's package files do not get your variables in a sandbox: " + strings.Join(p.withheld, ", ")
	advice := "if you trust the project with them, add --env " + strings.Join(p.withheld, " --env ")
	_, toolFailed := errors.AsType[*tool.Error](err)

	switch {
	case err == nil:
		if len(p.withheld) > 0 {
			p.Warn(hint.Add(text, advice))
		}
		return nil
	case errors.Is(err, tool.ErrNoSandbox):
		return hint.Errorf(fmt.Errorf("%s: %w", p.From, tool.ErrNoSandbox), TrustHint)
	case len(p.withheld) > 0:
		return hint.Errorf(fmt.Errorf("%s: %s: %w", p.From, text, err), "%s", advice)
	case toolFailed && p.Tools.Confines():
		err = hint.Errorf(err, "the tool ran in a sandbox, without your logins and your files outside the project; "+TrustHint)
	}
	return fmt.Errorf("%s: %w", p.From, err)
}

// IsUsersEnvironment reports whether the user has chosen the environment in the directory prefix, by activating it
// or by putting it on the PATH. For a trusted project, that holds for every environment.
func (q *Query) IsUsersEnvironment(prefix string) bool {
	return q.Tools.Project == nil || q.Tools.Project.IsUsers(filepath.Join(prefix, "bin", "python"))
}

// CheckEnvironment returns an error if an untrusted project has chosen an environment that it must not get. After
// that check, all files below dir may be read.
//
// The environment must pass [Query.CheckRead], unless it is a conda environment or [Options.Prefix]. Its links must
// stay in the project, or else in the environment. Hosts would get their targets, and a sandbox on this machine would
// contain them. See cmd/zorilla/testdata/untrusted.txt.
func (q *Query) CheckEnvironment(dir string) error {
	if dir == "" || q.IsUsersEnvironment(dir) {
		return nil
	}
	if !localfs.IsDir(dir) || slices.Contains(q.checked, dir) {
		return nil
	}

	// Such an environment is normally outside the project, but no link of the project may lead to it.
	isCondaOrPrefix := envdir.IsConda(dir) || dir == q.Prefix
	mayBeOutside := isCondaOrPrefix && !q.Untrusted.Leaves(dir)
	if err := q.CheckRead(dir); err != nil && !mayBeOutside {
		return err
	}
	return q.checkLinks(dir)
}

// checkLinks returns an error if a link at or below dir leads out of the project. It follows the links to other
// directories of the project. If dir is not in the project, or the project's directory holds many projects, the links
// must stay in dir instead.
func (q *Query) checkLinks(dir string) error {
	top := q.Untrusted.Dir
	start := filepath.Join(project.Real(filepath.Dir(dir)), filepath.Base(dir)) // dir itself may be a link to check
	isOneProject := q.Untrusted.Allows(top)
	if !isOneProject || !disk.IsInside(top, start) {
		top = project.Real(dir)
		start = top
	}

	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()

	queue := []string{start}
	isQueued := func(target string) bool {
		// WalkDir does not follow a link, so a link in the queue covers no directory.
		return slices.ContainsFunc(queue, func(dir string) bool { return disk.IsInside(dir, target) && isRealDir(dir) })
	}
	visit := func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err // a directory that cannot be listed may hide a link
		}
		if d.Type()&fs.ModeSymlink == 0 {
			return nil
		}

		info, err := root.Stat(localfs.SlashRel(top, file)) // unlike EvalSymlinks, this refuses a detour through /proc/self
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the link stays inside top, and leads to no file
		}
		if err != nil {
			if q.isBaseInterpreter(file) {
				return nil // a virtual environment needs this link to the outside
			}
			return errLinkLeaves(file)
		}

		if target := project.Real(file); info.IsDir() && !isQueued(target) {
			queue = append(queue, target)
		}
		return nil
	}

	for i := 0; i < len(queue); i++ { // visit extends the queue
		if err := filepath.WalkDir(queue[i], visit); err != nil && localfs.IsDir(queue[i]) {
			return err
		}
	}
	q.checked = append(q.checked, dir)
	return nil
}

func errLinkLeaves(link string) error {
	return hint.Errorf(fmt.Errorf("%s is an absolute link or leads out of the project, so a sandbox does not get it", link), "remove the link; "+TrustHint)
}

// isRealDir reports whether path is a directory, and not a link to one.
func isRealDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

// isBaseInterpreter reports whether a link in a virtual environment leads to a Python installation outside the
// project, either directly or through another link in its own directory.
//
// The link's name proves nothing, because the project could make bin/python3 a link to any file of the user.
// See cmd/zorilla/testdata/untrusted.txt.
func (q *Query) isBaseInterpreter(link string) bool {
	if filepath.Base(filepath.Dir(link)) != "bin" {
		return false
	}

	target, _ := os.Readlink(link) // the target is empty if the link has been removed
	isSibling := filepath.Base(target) == target
	if !isSibling && !isDirectPath(target) {
		return false
	}

	program, err := filepath.EvalSymlinks(link)
	if err != nil || q.Untrusted.Contains(program) {
		return false
	}
	standardLibrary, _ := fs.Glob(os.DirFS(filepath.Join(program, "..", "..")), "lib*/py*/os.py") // the pattern is valid
	return len(standardLibrary) > 0 && strings.HasPrefix(filepath.Base(program), "py")
}

// isDirectPath reports whether a path is absolute and clean, and is not in /proc or /dev. The links there, such as
// /proc/self/cwd, lead to different files in different processes.
func isDirectPath(path string) bool {
	if !filepath.IsAbs(path) || filepath.Clean(path) != path {
		return false
	}
	return !disk.IsInside("/proc", path) && !disk.IsInside("/dev", path)
}
