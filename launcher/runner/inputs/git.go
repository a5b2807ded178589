package inputs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
)

// maxRepositories limits the repositories that workers get, including submodules.
const maxRepositories = 32

// IsGit reports whether a path in a job's file set belongs to the directory .git of a repository.
func IsGit(name string) bool { return strings.Contains("/"+name+"/", "/.git/") }

// GitCopies returns the directory for the copies of a job's repositories, in the job's state directory.
func GitCopies(dir string) string { return filepath.Join(dir, "git") }

// Repositories are the copies of a project's git repositories that workers get; see [git.Repo.Copy].
type Repositories struct {
	Inputs   []staging.Input
	Used     bool     // the program seems to need them
	Warnings []string // about the answers of git that differ at a worker
	Err      error    // git has not answered, and the program seems to need it
}

// CopyRepositories copies the repositories of a job's project to dir. The project must have been scanned, and must not
// change during the call.
func CopyRepositories(ctx context.Context, job *workload.Job, open git.Opener, dir string) (r Repositories) {
	here := project.Real(job.Path("."))
	if job.Project != nil {
		here = job.Project.Root
	}
	tops, err := repositoriesOf(job)
	if len(tops) == 0 && (err == nil || project.WorkTree(here) == "") {
		return r
	}

	calls := sync.OnceValue(func() string { return strings.Join(job.Project.GitCalls(job.TypedCommand(), programFiles(job)), "\n") })
	if job.Submitted() && calls() == "" { // a workflow has very many jobs
		return r
	}

	gaps := make([]git.Gaps, len(tops))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i, at := range tops {
		in := staging.Input{Src: filepath.Join(dir, strconv.Itoa(i)), Dst: path.Join(at, ".git")}
		r.Inputs = append(r.Inputs, in)
		g.Go(func() (err error) {
			to := in.Src
			if root := slices.Index(tops, ""); root >= 0 && at != "" && hasGitFile(job.Project, at) {
				name := "modules/" + strconv.Itoa(i)
				to = filepath.Join(dir, strconv.Itoa(root), filepath.FromSlash(name))
				if err := writeGitFile(in.Src, strings.Repeat("../", strings.Count(at, "/")+1)+".git/"+name); err != nil {
					return err
				}
			}
			gaps[i], err = copyRepository(ctx, job.Project, open, at, to, calls)
			return err
		})
	}
	used := calls() != ""

	// Send all or none, because git would answer for a submodule with the commit of its parent.
	if err = errors.Join(err, g.Wait()); err != nil {
		if !used {
			return Repositories{}
		}
		if errors.Is(err, tool.ErrTimeout) {
			return Repositories{Err: fmt.Errorf("copy the repository, which the program may ask about: %w", err)}
		}
		return Repositories{Warnings: []string{"the program may ask git about the project, but the workers have no repository: " + err.Error()}}
	}

	r.Used = used
	if slices.ContainsFunc(gaps, func(g git.Gaps) bool { return g.Archive }) {
		const text = "git archive fails in the job, because some committed files are too large or are not sent; setuptools-scm then omits data files"
		r.Warnings = append(r.Warnings, hint.Add(text, "add --input .git, which also sends the repository's credentials"))
	}
	if slices.ContainsFunc(gaps, func(g git.Gaps) bool { return g.Log }) { // a pipe or a library can hide the failure of git
		r.Warnings = append(r.Warnings, hint.Add("git in the job sees only the newest commits, because the history is long", passAnswer))
	}
	if remoteCall.MatchString(calls()) {
		r.Warnings = append(r.Warnings, hint.Add("the program may ask git for remotes or other branches, which are not sent", passAnswer))
	}
	return r
}

const passAnswer = "run that command here, and pass its answer with --env NAME=VALUE"

var archiveCall = lazyregexp.New(`\bgit\b.*[\s"']archive([\s"']|$)`)

var (
	historyCall = lazyregexp.New(`\bgit\b.*[\s"'](log|shortlog|rev-list)([\s"')|]|$)`)
	commitLimit = lazyregexp.New(`[\s"'](-n?\d|-n[\s"']|--max-count)`)
)

// readsHistory reports whether a line of a program asks git about all commits. A limit after a pipe is not git's.
func readsHistory(line string) bool {
	return slices.ContainsFunc(strings.Split(line, "|"), func(command string) bool {
		return historyCall.MatchString(command) && !commitLimit.MatchString(command)
	})
}

// remoteCall matches the questions to which a copy of a repository gives an empty or shorter answer.
var remoteCall = lazyregexp.New(`\bgit\b.*\b(remote\b|branch["',\s]+(-a|-r|--all)\b)`)

// repositoriesOf returns the paths of the repositories that workers get, or the reason why they get none.
func repositoriesOf(job *workload.Job) ([]string, error) {
	if job.Project == nil {
		return nil, errors.New("the project is not sent")
	}
	tops, err := job.Project.Repositories()

	for _, in := range job.Inputs { // the user may send the original
		_, statErr := os.Lstat(filepath.Join(in.Src, ".git"))
		tops = slices.DeleteFunc(tops, func(at string) bool {
			return (statErr == nil && path.Clean(in.Dst) == path.Clean(at)) || strings.HasPrefix(in.Dst+"/", path.Join(at, ".git")+"/")
		})
	}

	switch {
	case len(tops) > 0 && job.Guests:
		return nil, hint.Errorf(errors.New("guests must not see its history"), passAnswer)
	case len(tops) > maxRepositories:
		return nil, fmt.Errorf("it has more than %d submodules", maxRepositories)
	}
	return tops, err
}

// programFiles returns the local files besides those of the project that may be a part of the program.
func programFiles(job *workload.Job) (files []string) {
	if job.Runtime != "command" && job.Project == nil {
		files = append(files, job.App)
	}
	for _, in := range job.Inputs {
		mayBeScript := job.Submitted() || project.IsSource(filepath.Base(in.Src))
		if mayBeScript && !in.IsRemote() {
			files = append(files, in.Src)
		}
	}
	return files
}

// hasGitFile reports whether the .git of a repository in a project is a file, as that of a submodule is. It must then be a
// file at the workers too, because a program that reads all files of the submodule would otherwise find more.
func hasGitFile(p *project.Project, at string) bool {
	info, err := os.Lstat(filepath.Join(p.Root, filepath.FromSlash(at), ".git"))
	return err == nil && info.Mode().IsRegular()
}

// writeGitFile creates a file that leads git to the repository at the given slash-separated path.
func writeGitFile(file, repository string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o777); err != nil {
		return err
	}
	return os.WriteFile(file, []byte("gitdir: "+repository+"\n"), 0o666)
}

// copyRepository copies the repository with the path at in a project to dir. Calls returns the program's lines
// that use git.
func copyRepository(ctx context.Context, p *project.Project, open git.Opener, at, dir string, calls func() string) (git.Gaps, error) {
	repo, err := open(filepath.Join(p.Root, filepath.FromSlash(at)))
	if err != nil {
		return git.Gaps{}, err
	}
	return repo.Copy(ctx, dir, git.CopyConfig{
		Sent:     func(name string) bool { return p.Contents.Sends(path.Join(at, name)) },
		IsSecret: secret.Is,
		Archives: func() bool { return archiveCall.MatchString(calls()) },

		ReadsHistory: func() bool { return slices.ContainsFunc(strings.Split(calls(), "\n"), readsHistory) },
	})
}
