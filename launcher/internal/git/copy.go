package git

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxHistory limits the commits in a copy, to about 2 MB. A command that needs an older one fails. The copy is shallow
// only if the original is, because commands such as git rev-list --count would otherwise give a wrong answer.
const MaxHistory = 5000

// maxWholeHistory replaces [MaxHistory] for a program that reads all commits. They take about 80 MB.
const maxWholeHistory = 200_000

// A CopyConfig describes the work tree that a copy of a repository belongs to.
type CopyConfig struct {
	// Sent reports whether the work tree has the file with the given slash-separated path, if that exists here.
	Sent func(name string) bool
	// IsSecret reports whether a version of a file must stay out of the copy.
	IsSecret func(name string, content []byte) bool
	// Archives reports whether the program needs git archive, which reads all files of the commit. It may be nil.
	Archives func() bool
	// ReadsHistory reports whether the program reads all commits, as git rev-list --count does. It may be nil.
	ReadsHistory func() bool
}

// Gaps lists the commands that may need something that a copy of a repository lacks.
type Gaps struct {
	Log     bool // and the other commands that read all commits
	Archive bool // set only if [CopyConfig].Archives asks for it
}

// Copy creates a small, read-only repository in dir, for a worker's copy of the work tree. It has:
//
//   - the newest commits, with the current branch and the tags that point to them;
//   - the directories of the current commit, and the index;
//   - the committed and staged versions of the files that have changed, for git diff;
//   - if the program needs git archive, the committed versions of the other files that are sent.
//
// It has no other file's content, and none of the configuration, remotes and hooks.
func (r *Repo) Copy(ctx context.Context, dir string, cfg CopyConfig) (gaps Gaps, err error) {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return gaps, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return gaps, err
	}
	defer root.Close()
	c := &copier{Repo: r, cfg: cfg, dir: dir, root: root}

	var past history
	var blobs map[string][]byte
	archives := sync.OnceValue(func() bool { return cfg.Archives != nil && cfg.Archives() })
	g, groupCtx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		past, err = r.history(groupCtx, MaxHistory)
		needsMore := past.isPartial && cfg.ReadsHistory != nil && cfg.ReadsHistory()
		if needsMore {
			past, err = r.history(groupCtx, maxWholeHistory)
		}
		return err
	})
	g.Go(func() (err error) {
		if err = c.create(); err == nil {
			blobs, err = c.adaptIndex(groupCtx, archives)
		}
		return err
	})
	tree, err := r.tree()
	if err := errors.Join(err, g.Wait()); err != nil {
		return gaps, err
	}

	gaps.Log = past.isPartial
	objects := slices.Collect(maps.Keys(blobs))
	for _, e := range tree {
		if e.mode == modeTree {
			objects = append(objects, e.id)
		}
		if _, has := blobs[e.id]; e.isBlob() && !has && archives() {
			gaps.Archive = true
		}
	}
	slices.Sort(objects) // the same state gives the same pack, which hosts may have cached
	objects = append(past.objects, objects...)
	if len(objects) > 0 {
		pack := filepath.Join(dir, "objects", "pack", "pack")
		if _, err := c.run(ctx, join(objects, "\n"), "pack-objects", "--quiet", "--window=0", "--threads=1", pack); err != nil {
			return gaps, err
		}
	}

	files := map[string]string{
		"config":      c.config() + past.abbrev,
		"packed-refs": past.refs,

		// The locks make the commands fail whose work would be lost.
		"index.lock": "",
		"HEAD.lock":  "",

		staging.GitMarker: "Zorilla has added this read-only repository, which is not returned. See: zorilla help file-rules\n",
	}
	if past.shallow != "" {
		files["shallow"] = past.shallow
	}
	if r.Branch != "" && r.Commit != "" { // some programs read this file without git
		ref := "refs/heads/" + r.Branch
		files[ref] = r.Commit + "\n"
		err = root.MkdirAll(path.Dir(ref), 0o777)
	}
	return gaps, errors.Join(err, c.write(files))
}

// A history describes the newest commits of a repository.
type history struct {
	objects []string // the commits, their tags, and the top directory of the newest
	refs    string   // the tags, in the format of the file packed-refs
	shallow string   // the commits at which a shallow clone ends, one on each line
	abbrev  string   // the setting that makes short IDs as long as in the repository

	isPartial bool // the repository may have older commits
}

func (r *Repo) history(ctx context.Context, limit int) (h history, err error) {
	if r.Commit == "" {
		return h, nil
	}

	var log, tags string
	var g errgroup.Group
	g.Go(func() (err error) {
		tags, err = r.run(ctx, "", "for-each-ref", "--format=%(refname) %(objectname) %(*objectname)", "refs/tags")
		return err
	})
	log, err = r.run(ctx, "", "rev-list", "--max-count="+strconv.Itoa(limit), "--format=%H %T %h %P", r.Commit)
	if err := errors.Join(err, g.Wait()); err != nil {
		return h, err
	}

	commits := make(map[string]bool)
	for _, line := range split(log, "\n") {
		fields := strings.Fields(line)
		if len(fields) < 3 { // the header of a commit
			continue
		}
		id := fields[0]
		tree := fields[1]
		short := fields[2]
		parents := fields[3:]

		commits[id] = true
		h.objects = append(h.objects, id)
		if id == r.Commit {
			h.objects = append(h.objects, tree)
			h.abbrev = fmt.Sprintf("[core]\nabbrev = %d\n", len(short))
		}
		if r.isShallow && len(parents) == 0 {
			h.shallow += id + "\n"
		}
	}

	for _, line := range split(tags, "\n") {
		tag := strings.Fields(line)
		if len(tag) >= 2 && commits[tag[len(tag)-1]] {
			h.objects = append(h.objects, tag[1])
			h.refs += tag[1] + " " + tag[0] + "\n"
		}
	}
	h.isPartial = len(commits) == limit
	return h, nil
}

// A copier writes the copy of a repository.
type copier struct {
	*Repo
	cfg  CopyConfig
	dir  string
	root *os.Root // of dir, to which git in a sandbox writes too
}

// run runs git on the copy, with the work tree and the objects of the original. Git gets no other configuration than
// that of the copy.
func (c *copier) run(ctx context.Context, stdin string, args ...string) (string, error) {
	cmd := Command(c.Top, append([]string{"-c", "core.fsync=none"}, args...)...)
	cmd.Stdin = stdin
	cmd.Writes = []string{c.dir}
	cmd.Env = append(cmd.Env, "GIT_DIR="+c.dir, "GIT_WORK_TREE="+c.Top, "GIT_ALTERNATE_OBJECT_DIRECTORIES="+quoteAlways(filepath.ToSlash(c.objects)),
		"GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+os.DevNull, "HOME="+c.dir, "XDG_CONFIG_HOME="+c.dir)
	return c.output(ctx, cmd)
}

// config returns the configuration of the copy. A worker's files have the sizes and modification times of the
// originals, so the index is valid there if git compares nothing else.
func (c *copier) config() string {
	text := "[core]\nbare = false\ncheckStat = minimal\ntrustctime = false\n"
	for _, key := range slices.Sorted(maps.Keys(c.settings)) {
		text += key + " = " + c.settings[key] + "\n"
	}
	if len(c.Commit) == 2*sha256.Size {
		text += "repositoryformatversion = 1\n[extensions]\nobjectFormat = sha256\n"
	}
	return text
}

// create makes the directory a repository that has the original's index.
func (c *copier) create() error {
	head := c.Commit
	if c.Branch != "" {
		head = "ref: refs/heads/" + c.Branch
	}
	err := errors.Join(c.root.MkdirAll("objects/pack", 0o777), c.root.Mkdir("refs", 0o777), c.root.Mkdir("info", 0o777),
		c.write(map[string]string{"HEAD": head + "\n", "config": c.config(), "info/exclude": ".zorilla-*\n"}))
	if err != nil {
		return err
	}

	// An untrusted repository must not choose a file outside its work tree.
	dir, name := filepath.Split(c.index)
	if c.tools.Project != nil {
		dir = c.Top
		name, _ = disk.RelInside(c.Top, c.index)
	}
	from, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer from.Close()

	info, err := from.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file of the project", c.index)
	}
	index, err := from.ReadFile(name)
	if err != nil {
		return err
	}
	// The time of the index shows which files may have changed without a new time of their own.
	return errors.Join(c.root.WriteFile("index", index, 0o666), c.root.Chtimes("index", time.Time{}, info.ModTime()))
}

func (c *copier) write(files map[string]string) (err error) {
	for name, text := range files {
		err = errors.Join(err, c.root.WriteFile(name, []byte(text), 0o666))
	}
	return err
}

// adaptIndex updates the copy's index, so that unchanged files do not count as removed if they are not sent. It returns
// the versions of files that belong in the copy, by their IDs.
func (c *copier) adaptIndex(ctx context.Context, archives func() bool) (map[string][]byte, error) {
	modified, err := c.run(ctx, "", "update-index", "--unmerged", "--ignore-submodules", "--no-untracked-cache", "--refresh")
	if err != nil {
		return nil, err
	}
	staged, err := c.run(ctx, "", "ls-files", "-z", "--stage")
	if err != nil {
		return nil, err
	}
	tree, err := c.tree()
	if err != nil {
		return nil, err
	}

	isModified := make(map[string]bool)
	for _, name := range split(modified, ": needs update\n") {
		isModified[name] = true
	}

	var unsent []string
	nameOf := make(map[string]string) // by the ID of a version that git diff needs
	unchanged := make(map[string]bool, len(tree))
	for _, line := range split(staged, "\x00") {
		about, name, _ := strings.Cut(line, "\t")
		fields := strings.Fields(about) // mode, ID and stage
		if len(fields) != 3 {
			continue
		}

		isSent := c.cfg.Sent(name)
		unchanged[name] = !isModified[name] && fields[1] == tree[name].id
		if !isSent && !isModified[name] && fields[2] == "0" {
			unsent = append(unsent, name)
		}
		if isSent && !unchanged[name] && fields[0] != modeSubmodule {
			nameOf[fields[1]] = name
		}
	}
	var rest []string // the other versions that git archive needs
	for name, e := range tree {
		switch {
		case !e.isBlob() || !c.cfg.Sent(name): // workers do not get this entry
		case !unchanged[name]:
			nameOf[e.id] = name
		case archives():
			rest = append(rest, e.id)
		}
	}
	slices.Sort(rest)

	if len(unsent) > 0 {
		if _, err := c.run(ctx, join(unsent, "\x00"), "update-index", "--skip-worktree", "-z", "--stdin"); err != nil {
			return nil, err
		}
	}

	versions, err := c.blobs(ctx, append(slices.Sorted(maps.Keys(nameOf)), rest...), maxTracked)
	for id, name := range nameOf { // the workers have the content of the rest anyway
		if c.cfg.IsSecret(name, versions[id]) {
			delete(versions, id)
		}
	}
	return versions, err
}
