package project

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/git-pkgs/gitignore"
)

// Names of files with rules, each for the directory that it is in. Those of the second go first.
const (
	gitRules = ".gitignore"
	ownRules = ".zorillaignore"
)

// rules say what is ignored below a directory.
type rules struct {
	*gitignore.Matcher
	below string // the directory, seen from the top of its repository; empty: it is that
	noGit bool   // only our own files of rules count
}

// rulesFor reads the rules that hold in a directory and come from elsewhere: the user's, the
// repository's, and those of the directories above.
func rulesFor(dir string, noGit bool) *rules {
	top := above(dir, ".git")
	if top == "" || noGit {
		r := &rules{Matcher: gitignore.New(""), noGit: noGit}
		r.enter(dir, "")
		return r
	}
	r := &rules{Matcher: gitignore.New(top)} // with the .gitignore there
	r.AddFromFile(filepath.Join(top, ownRules), "")
	at := ""
	for elem := range strings.SplitSeq(slashed(top, dir), "/") {
		if elem == "" {
			break
		}
		at = path.Join(at, elem)
		r.read(filepath.Join(top, filepath.FromSlash(at)), at)
	}
	r.below = at
	return r
}

// enter reads the rules that a directory has itself; at is its path below the first one.
func (r *rules) enter(dir, at string) { r.read(dir, path.Join(r.below, at)) }

func (r *rules) read(dir, at string) {
	if !r.noGit {
		r.AddFromFile(filepath.Join(dir, gitRules), at)
	}
	r.AddFromFile(filepath.Join(dir, ownRules), at)
}

// ignored reports whether a file or directory is.
func (r *rules) ignored(at string, isDir bool) bool {
	return r.MatchPath(path.Join(r.below, at), isDir)
}

// tracked returns files that git has, though its rules ignore them: these it does not ignore.
func tracked(dir string) []string {
	if above(dir, ".git") == "" {
		return nil
	}
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()
	// The repository may be somebody else's: it must not name programs that are run.
	cmd := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=false", "-C", dir, "ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
	cmd.Env = append(os.Environ(), "GIT_OPTIONAL_LOCKS=0")
	out, err := cmd.Output()
	if err != nil { // without git the rules alone count
		return nil
	}
	var list []string
	for name := range bytes.SplitSeq(out, []byte{0}) {
		if len(name) > 0 {
			list = append(list, string(name))
		}
	}
	return list
}

// takenBack returns the files and directories that a directory's own rules name with "!" and
// without wildcards: they go also when git ignores the directory that they are in.
func takenBack(dir, at string) []string {
	data, err := os.ReadFile(filepath.Join(dir, ownRules))
	if err != nil {
		return nil
	}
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
