package project

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A gitRunner asks git about a repository's ignore rules and tracked files. It caches the answers, because a project
// is scanned several times.
type gitRunner struct {
	untrusted Boundary
	watch     *tool.Watch
	output    map[[2]string]string // by directory and arguments
}

func newGitRunner(untrusted Boundary, waiting func(string)) *gitRunner {
	return &gitRunner{untrusted: untrusted, watch: &tool.Watch{Waiting: waiting}, output: make(map[[2]string]string)}
}

// rootRules reads the rules that apply in root: the user's, the repository's, and those of the directories
// from the top of the repository down to root. If noGit is set, it reads only .zorillaignore files.
func (g *gitRunner) rootRules(root string, noGit bool) *rules {
	r := noRules(g.untrusted)
	r.noGit = noGit
	top := above(root, ".git")
	if top == "" || noGit {
		r.read(root, "")
		return r
	}

	for _, file := range g.excludes(top) {
		r.add(r.all, file, "")
	}
	r.read(top, "")
	for elem := range strings.SplitSeq(slashed(top, root), "/") {
		if elem != "" {
			r.below = path.Join(r.below, elem)
			r.read(filepath.Join(top, filepath.FromSlash(r.below)), r.below)
		}
	}
	return r
}

// excludes returns a repository's ignore files other than .gitignore, lowest precedence first.
func (g *gitRunner) excludes(top string) []string {
	files := []string{g.userExcludes(top)}
	if own := filepath.Join(g.untrusted.gitDir(top), "info", "exclude"); !g.untrusted.Leaves(own) {
		files = append(files, own)
	}
	return files
}

// userExcludes returns the path of the user's ignore file for the repository at dir. An untrusted repository cannot
// choose it, because git is then asked outside the project.
func (g *gitRunner) userExcludes(dir string) string {
	user := strings.TrimSpace(g.run(g.untrusted.Tools(nil).ForUser(), dir, "config", "--path", "core.excludesFile"))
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

// IgnoreLast makes the git repository around dir ignore zorilla-last. Unlike a directory, a link cannot ignore itself,
// so the rule is added to the repository's info/exclude, which is not committed. Errors are ignored, because no result
// depends on the rule. The project must be trusted, because its .git may lead to any other repository.
func IgnoreLast(dir string) {
	top := above(physical(dir), ".git")
	if top == "" || isShared(top) {
		return
	}
	root, err := os.OpenRoot(Boundary{}.gitDir(top))
	if err != nil {
		return
	}
	defer root.Close()

	const name = "info/exclude"
	if info, err := root.Lstat("objects"); err != nil || !info.IsDir() {
		return // not a repository
	}
	if info, err := root.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return
	}
	text, _ := disk.ReadSmall(disk.FS{Dir: root}, name)
	if slices.Contains(strings.Fields(string(text)), lastResults) {
		return
	}

	line := lastResults + "\n"
	if len(text) > 0 && text[len(text)-1] != '\n' {
		line = "\n" + line
	}
	_ = root.Mkdir(path.Dir(name), 0o777)
	if f, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666); err == nil {
		_, _ = f.WriteString(line)
		_ = f.Close()
	}
}

// trackedIgnored returns the files that git tracks although they match an ignore rule, as slash-separated paths
// below dir.
func (g *gitRunner) trackedIgnored(dir string) []string {
	if above(dir, ".git") == "" {
		return nil
	}

	args := []string{"ls-files", "-z", "--cached", "--ignored", "--exclude-standard"}
	tools := g.untrusted.Tools(nil)
	if tools.Confines() {
		user := g.userExcludes(dir)
		args = append([]string{"-C", dir, "-c", "core.excludesFile=" + user}, args...)
		tools.Project.Granted = append(slices.Clip(tools.Project.Granted), user)
	}

	list := g.run(tools, dir, args...)
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 })
}

// run returns the output of a git command in a directory, or "" if it fails or git is missing. The result is
// incomplete if g.watch has an error.
func (g *gitRunner) run(tools tool.Runner, dir string, args ...string) string {
	key := [2]string{dir, strings.Join(args, " ")}
	if out, ok := g.output[key]; ok {
		return out
	}

	tools.Watch = g.watch
	result, err := tools.Run(context.Background(), git.Command(dir, args...))
	out := result.Stdout
	if err != nil {
		out = nil
	}
	g.output[key] = string(out)
	return string(out)
}
