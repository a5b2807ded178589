package project

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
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

// noRules returns rules that ignore nothing.
func noRules(untrusted Boundary) *rules {
	return &rules{all: gitignore.New(""), own: gitignore.New(""), untrusted: untrusted}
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
		return textfile.UnixLines(textfile.Decode(data))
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
// rules of that repository would leave out every file. Start is the directory that the command runs in.
func (r *rules) isUnversioned(dir, at, start string) bool {
	isUsers := dir == start || (in(dir, start) && dir == projectAbove(start))
	if !isUsers {
		return false
	}

	top := above(dir, ".git")
	if top == "" || top == dir {
		return false
	}
	return r.ignored(at, true) || (isShared(top) && r.ignored(join(at, "any-file"), false))
}

// reincluded returns the paths that the .zorillaignore file in dir re-includes with "!" and without
// wildcards. They are sent even if git ignores their parent directory.
func (r *rules) reincluded(dir, at string) []string {
	data := r.untrusted.readRules(filepath.Join(dir, ownRules))
	var list []string
	for line := range strings.Lines(string(data)) {
		name, ok := strings.CutPrefix(strings.TrimSpace(line), "!")
		name = strings.Trim(name, "/")
		isLiteral := filepath.IsLocal(name) && !strings.ContainsAny(name, `*?[\`)
		if ok && isLiteral && exists(filepath.Join(dir, filepath.FromSlash(name))) {
			list = append(list, path.Join(at, name))
		}
	}
	return list
}
