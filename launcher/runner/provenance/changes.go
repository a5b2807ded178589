package provenance

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxRepositories limits the repositories of a project that are compared with their commits.
const maxRepositories = 100

// head describes the repository of the project, without its changes.
func (r *Recorder) head() record.GitState {
	top := project.WorkTree(r.root)
	if top == "" {
		return record.GitState{Problem: "the project is not in a git repository"}
	}
	repo, err := r.cfg.Open(top)
	if err != nil {
		return record.GitState{Top: top, Problem: err.Error()}
	}
	return record.GitState{Top: top, Commit: repo.Commit, Branch: repo.Branch}
}

// changes compares the files with the commits of their repositories, and returns one patch for all of them. Covers is
// the result of [project.Project.Coverage]. Below the project's own repository, only those in nested are opened.
func (r *Recorder) changes(ctx context.Context, files []*file, nested []string, covers func(string) bool) (state record.GitState, patch []byte) {
	state = r.head()
	base := cmp.Or(state.Top, r.root)
	byTop := byWorkTree(files, base)
	if state.Top != "" && byTop[base] == nil {
		byTop[base] = make(map[string]git.File)
	}
	state.Nested = make(map[string]string)
	state.Omitted = make(map[string]string)

	for i, top := range slices.Sorted(maps.Keys(byTop)) {
		if i == maxRepositories {
			state.Problem = cmp.Or(state.Problem, fmt.Sprintf("the project has more than %d repositories", maxRepositories))
			break
		}
		if top != state.Top && !slices.Contains(nested, top) {
			state.Problem = cmp.Or(state.Problem, fmt.Sprintf("the repository %s is not a part of the project", top))
			continue
		}
		repo, err := r.cfg.Open(top)
		if err != nil {
			state.Problem = cmp.Or(state.Problem, err.Error())
			continue
		}

		c := git.Comparison{
			Files:    byTop[top],
			Covers:   func(name string) bool { return covers(filepath.Join(top, filepath.FromSlash(name))) },
			IsSecret: r.isSecret,
		}
		if top != base {
			below, _ := disk.RelInside(base, top)
			state.Nested[filepath.ToSlash(below)] = repo.Commit
			c.Prefix = filepath.ToSlash(below) + "/"
		}
		found, err := repo.Changes(ctx, c)
		if err != nil {
			state.Problem = cmp.Or(state.Problem, err.Error())
			continue
		}

		patch = append(patch, found.Patch...)
		state.Changed += len(found.Files)
		for _, name := range slices.Sorted(maps.Keys(found.Omitted)) {
			if len(state.Omitted) < maxListed {
				state.Omitted[name] = string(found.Omitted[name])
			} else {
				state.MoreOmitted++
			}
		}
	}

	state.Compared = state.Problem == ""
	return state, patch
}

// isSecret reports whether a version of a file must stay out of the patch: a secret, or a list of the sweep that has the
// login or the query of a URL.
func (r *Recorder) isSecret(name string, content []byte) bool {
	isList := slices.ContainsFunc(r.lists, func(list []byte) bool { return bytes.Equal(list, content) })
	return secret.Is(name, content) || (isList && record.PublicText(string(content)) != string(content))
}

// byWorkTree groups the files below base by the top of their repository, and then by their path in that.
func byWorkTree(files []*file, base string) map[string]map[string]git.File {
	byTop := make(map[string]map[string]git.File)
	tops := make(map[string]string) // by directory
	for _, f := range files {
		if !disk.IsInside(base, f.local) {
			continue
		}
		dir := filepath.Dir(f.local)
		top, isKnown := tops[dir]
		if !isKnown {
			top = project.WorkTree(dir)
			tops[dir] = top
		}
		if top == "" {
			continue
		}

		if byTop[top] == nil {
			byTop[top] = make(map[string]git.File)
		}
		name, _ := disk.RelInside(top, f.local)
		byTop[top][filepath.ToSlash(name)] = f.forGit()
	}
	return byTop
}

func (f *file) forGit() git.File {
	if f.isLink() {
		target, err := os.Readlink(f.local) // workers may get another form of the target
		if err != nil {
			target = f.File.Link
		}
		return git.File{Mode: fs.ModeSymlink, Size: int64(len(target)), Write: func(w io.Writer) error {
			_, err := io.WriteString(w, filepath.ToSlash(target))
			return err
		}}
	}

	g := git.File{Mode: fs.FileMode(f.File.Mode).Perm(), Size: f.File.Size, Source: project.IsSource(filepath.Base(f.local))}
	if f.content != nil {
		g.Write = f.writeTo
	}
	return g
}
