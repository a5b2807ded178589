package project

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/git-pkgs/gitignore"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/tool"
)

// Names of ignore files. Each applies to the directory that contains it. Rules in ownRules take
// precedence.
const (
	gitRules = ".gitignore"
	ownRules = ".zorillaignore"
)

// rules holds the ignore rules of one repository, or of a directory that belongs to none. As in git, the
// rules of a repository do not apply in a nested repository. Rules from .zorillaignore files do.
type rules struct {
	all   *gitignore.Matcher
	own   *gitignore.Matcher // only the rules from .zorillaignore files
	files []ruleFile         // the .zorillaignore files read so far
	below string             // Root, relative to the base directory of the matchers
	noGit bool               // only .zorillaignore files apply

	untrusted Boundary
}

// A ruleFile is an ignore file that applies to the directory at.
type ruleFile struct{ path, at string }

// rootRules reads the rules that apply in Root: the user's, the repository's, and those of the directories
// from the top of the repository down to Root.
func (p *Project) rootRules() *rules {
	r := &rules{all: gitignore.New(""), own: gitignore.New(""), noGit: p.all, untrusted: p.untrusted}
	top := above(p.Root, ".git")
	if top == "" || p.all {
		r.read(p.Root, "")
		return r
	}
	for _, file := range p.excludes(top) {
		r.add(r.all, file, "")
	}
	r.read(top, "")
	for elem := range strings.SplitSeq(slashed(top, p.Root), "/") {
		if elem != "" {
			r.below = path.Join(r.below, elem)
			r.read(filepath.Join(top, filepath.FromSlash(r.below)), r.below)
		}
	}
	return r
}

// restart returns the rules for a directory in which git's rules from above do not apply. At is
// its path below Root. The caller still has to enter the directory.
func (r *rules) restart(at string, excludes []string) *rules {
	inner := &rules{all: gitignore.New(""), own: r.own, files: slices.Clip(r.files), below: r.below, untrusted: r.untrusted}
	for _, file := range excludes {
		r.add(inner.all, file, path.Join(r.below, at))
	}
	for _, f := range r.files {
		r.add(inner.all, f.path, f.at)
	}
	return inner
}

// enter reads the ignore files in dir, whose path below Root is at.
func (r *rules) enter(dir, at string) { r.read(dir, path.Join(r.below, at)) }

func (r *rules) read(dir, at string) {
	if !r.noGit {
		r.add(r.all, filepath.Join(dir, gitRules), at)
	}
	file := filepath.Join(dir, ownRules)
	if exists(file) {
		r.add(r.all, file, at)
		r.add(r.own, file, at)
		r.files = append(r.files, ruleFile{file, at})
	}
}

func (r *rules) add(m *gitignore.Matcher, file, at string) {
	m.AddPatterns(r.untrusted.readRules(file), at)
}

// readRules returns the text of an ignore file, or nil if it cannot be read. Git's files may be outside the
// boundary, but no link may lead there.
func (b Boundary) readRules(file string) []byte {
	stat := os.Stat
	if !b.Allows(file) {
		stat = os.Lstat
	}
	info, err := stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	data, _ := os.ReadFile(file)
	if filepath.Base(file) == ownRules {
		return format.UTF8(data)
	}
	return bytes.TrimPrefix(data, []byte("\uFEFF")) // git skips the byte order mark, but does not decode UTF-16
}

// ignored reports whether the rules ignore a file or directory.
func (r *rules) ignored(at string, isDir bool) bool {
	return r.all.MatchPath(path.Join(r.below, at), isDir)
}

// excluded reports whether a .zorillaignore file ignores a file or directory.
func (r *rules) excluded(at string, isDir bool) bool {
	return r.own.MatchPath(path.Join(r.below, at), isDir)
}

// isUnversioned reports whether dir is the user's working or project directory, but is ignored by the git
// repository above it. Examples are a build directory, and a project below a repository of dot files. The
// rules of that repository would leave out every file.
func (p *Project) isUnversioned(dir, at string, r *rules) bool {
	if dir != p.start && (!in(dir, p.start) || dir != above(p.start, rootMarkers...)) {
		return false
	}
	top := above(dir, ".git")
	if top == "" || top == dir {
		return false
	}
	return r.ignored(at, true) || isShared(top) && r.ignored(join(at, "any-file"), false)
}

// excludes returns a repository's ignore files other than .gitignore, lowest precedence first.
func (p *Project) excludes(top string) []string {
	files := []string{p.userExcludes(top)}
	if own := filepath.Join(p.untrusted.gitDir(top), "info", "exclude"); !p.untrusted.Leaves(own) {
		files = append(files, own)
	}
	return files
}

// userExcludes returns the path of the user's ignore file for the repository at dir. An untrusted repository cannot
// choose it, because git is then asked outside the project.
func (p *Project) userExcludes(dir string) string {
	user := strings.TrimSpace(p.git(p.untrusted.Tools(nil).ForUser(), dir, "config", "--path", "core.excludesFile"))
	if user == "" {
		user = filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home(), ".config")), "git", "ignore")
	}
	return Real(relativeTo(dir, user))
}

// gitDir returns the directory with the settings of a work tree. In a submodule or a linked work
// tree, .git is a file that names it.
func (b Boundary) gitDir(top string) string {
	dir := filepath.Join(top, ".git")
	if to, ok := strings.CutPrefix(string(b.readRules(dir)), "gitdir:"); ok {
		dir = relativeTo(top, strings.TrimSpace(to))
	}
	return relativeTo(dir, strings.TrimSpace(string(b.readRules(filepath.Join(dir, "commondir")))))
}

func relativeTo(dir, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(dir, file)
}

// forceTracked marks for sending the files below dir that git tracks although they match an ignore rule.
// At is the directory's path below Root.
func (p *Project) forceTracked(dir, at string) {
	if above(dir, ".git") == "" {
		return
	}

	args := []string{"ls-files", "-z", "--cached", "--ignored", "--exclude-standard"}
	tools := p.untrusted.Tools(nil)
	if tools.Confines() {
		user := p.userExcludes(dir)
		args = append([]string{"-C", dir, "-c", "core.excludesFile=" + user}, args...)
		tools.Project.Granted = append(slices.Clip(tools.Project.Granted), user)
	}

	list := p.git(tools, dir, args...)
	for name := range strings.SplitSeq(list, "\x00") {
		if name != "" {
			p.force(join(at, name))
		}
	}
}

// git returns the output of a git command in a directory, or "" if it fails or git is missing.
func (p *Project) git(tools tool.Runner, dir string, args ...string) string {
	key := [2]string{dir, args[0]}
	if out, ok := p.gitOutput[key]; ok {
		return out
	}

	// The repository may belong to another user, so its configuration must not make git run programs. A partial clone
	// would fetch missing objects with the configured transport, so no transport is allowed.
	result, err := tools.Run(context.Background(), tool.Command{
		Program: "git",
		Args:    append([]string{"-c", "core.fsmonitor=false"}, args...),
		Dir:     dir,
		Env:     []string{"GIT_OPTIONAL_LOCKS=0", "GIT_ALLOW_PROTOCOL="},
		Timeout: 5 * time.Second,
	})
	out := result.Stdout
	if err != nil {
		out = nil
	}
	p.gitOutput[key] = string(out)
	return string(out)
}

// reincluded returns the paths that the .zorillaignore file in dir re-includes with "!" and without
// wildcards. They are sent even if git ignores their parent directory.
func (p *Project) reincluded(dir, at string) []string {
	data := p.untrusted.readRules(filepath.Join(dir, ownRules))
	var list []string
	for line := range strings.Lines(string(data)) {
		name, ok := strings.CutPrefix(strings.TrimSpace(line), "!")
		name = strings.Trim(name, "/")
		if ok && name != "" && !strings.ContainsAny(name, `*?[\`) && exists(filepath.Join(dir, filepath.FromSlash(name))) {
			list = append(list, path.Join(at, name))
		}
	}
	return list
}
