package project

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging"
)

// WorkTree returns the top of the git repository that contains a directory, or "" if there is none.
func WorkTree(dir string) string { return above(dir, ".git") }

// Repositories returns the slash-separated paths of the git repositories whose work trees are sent.
// Root has the path "". The error says why the repository of Root is not among them. Call it after
// [Project.Scan].
func (p *Project) Repositories() ([]string, error) {
	top := WorkTree(p.Root)
	own := gitignore.New("")
	own.AddPatterns(p.options.Untrusted.readRules(filepath.Join(p.Root, ownRules)), "")

	list := slices.Clone(p.Contents.nested)
	switch {
	case top == "": // the project is not in a repository
	case p.Files.namedOnly:
		return nil, errors.New("the directory holds more than one project, so only the files that the command names are sent")
	case !p.Files.needsRoot():
		return nil, hint.Errorf(errors.New("the command names no file of the project, so that is not sent"), "add --dir .")
	case top != p.Root:
		return nil, fmt.Errorf("only a part of the repository %s is sent", Shown(p.workDir, top))
	default:
		list = append(list, "")
	}

	if len(list) > 0 && own.MatchPath(".git", true) {
		return nil, errors.New(ownRules + " excludes .git")
	}
	return list, nil
}

// NestedWorkTrees returns the local paths of the repositories that [Project.Scan] has found below Root. A .git among
// results does not count, because a site could make it lead to any repository. It may be called on a nil Project.
func (p *Project) NestedWorkTrees() (tops []string) {
	if p == nil {
		return nil
	}
	for _, at := range p.Contents.nested {
		tops = append(tops, filepath.Join(p.Root, filepath.FromSlash(at)))
	}
	return tops
}

// WithoutGitSecrets returns the [staging.Input].Part of a directory that is sent completely. Of the repositories below
// it, that omits the hooks, and the configuration if it has a login.
func WithoutGitSecrets(src string) func(at string) staging.Part {
	return func(at string) staging.Part {
		name := path.Base(at)
		isSetting := name == "config" || name == "config.worktree"
		if (!isSetting && name != "hooks") || !strings.Contains("/"+at, "/.git/") {
			return staging.Whole
		}

		file := filepath.Join(src, filepath.FromSlash(at))
		if !exists(filepath.Join(filepath.Dir(file), "HEAD")) { // a branch of that name
			return staging.Whole
		}
		if isSetting && !secret.HasContent(".git/config", Boundary{}.readRules(file)) {
			return staging.Whole
		}
		return staging.None
	}
}

// Coverage returns a function that is like [Contents.Sends], but takes local paths. It ignores the files that are sent
// only because something names them. The function may be called while the project is in use. Coverage may be called
// on a nil Project.
func (p *Project) Coverage() func(file string) bool {
	if p == nil || !p.Files.SendsAll() {
		return func(string) bool { return false }
	}

	root := p.Root
	c := p.Contents
	return func(file string) bool {
		covered := in(root, file) && !c.wouldExclude(slashed(root, file))
		for at := slashed(root, file); covered && at != ""; at = parent(at) {
			_, isExcluded := c.excluded[at]
			covered = !isExcluded && !c.sparse[parent(at)]
		}
		return covered
	}
}

var (
	// gitCall matches the use of git, of a library for it, or of an experiment tracker that records the commit.
	gitCall = lazyregexp.New(`\bgit(\s+-[Cc]\s+\S+|\s+--[\w-]+)*["',\s\[(c]+(rev-parse|rev-list|archive|describe|log|shortlog|show|status|diff|ls-files|branch|tag|symbolic-ref|remote|config)\b|` +
		`\b(import|from|using|library)[ (]+(git|pygit2|git2r|gert|LibGit2|DrWatson|sacred|mlflow|wandb|setuptools_scm)\b`)
	gitWords = []string{"git", "gert", "LibGit2", "DrWatson", "sacred", "mlflow", "wandb", "setuptools_scm"}
)

// GitCalls returns the lines that seem to ask git about the project. It searches a command, the given files, and the
// source files that are sent. It may be called on a nil Project.
func (p *Project) GitCalls(command, files []string) (calls []string) {
	const maxCalls = 1000
	for text := range p.SourcesWith(command, files).texts() {
		for _, word := range gitWords { // much faster than the regular expression
			for rest := text; len(calls) < maxCalls; {
				at := bytes.Index(rest, []byte(word))
				if at < 0 {
					break
				}
				line, after, _ := bytes.Cut(rest[bytes.LastIndexByte(rest[:at], '\n')+1:], []byte("\n"))
				if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) && gitCall.Match(line) {
					calls = append(calls, string(line))
				}
				rest = after
			}
		}
	}

	if p != nil && p.buildsFromGit() {
		calls = append(calls, "git describe", "git archive")
	}
	return calls
}

var (
	scmPlugin    = lazyregexp.New(`setuptools[-_]scm|use_scm_version`)
	packageBuild = lazyregexp.New(`\b(pip3? +(install|wheel)|uv +build|-m +build|setup\.py +[a-z])`)
)

// buildsFromGit reports whether the program seems to build the project with setuptools-scm. That asks git for the
// version and for the list of files.
func (p *Project) buildsFromGit() bool {
	usesPlugin := slices.ContainsFunc([]string{"pyproject.toml", "setup.py", "setup.cfg"}, func(name string) bool {
		return scmPlugin.Match(p.options.Untrusted.readRules(filepath.Join(p.Root, name)))
	})
	if !usesPlugin {
		return false
	}

	for text := range p.Contents.Sources.texts() {
		if packageBuild.Match(text) {
			return true
		}
	}
	return false
}
