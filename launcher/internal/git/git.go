// Package git describes the state of a repository, for the record of a run and for its workers.
//
// A repository may belong to another user, and its configuration can name programs. Git therefore never reads a work
// tree with that configuration, because it would run the filters. [Repo.Changes] compares the files itself, and
// [Repo.Copy] uses a configuration of its own. [Command] turns the other ways to start a program off.
package git

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// ErrNotInstalled is the error of an [Opener] on a machine without git.
var ErrNotInstalled = errors.New("git is not installed")

// Command returns the command that runs git in a directory. A partial clone would fetch missing objects with the
// configured transport, so no transport is allowed.
func Command(dir string, args ...string) tool.Command {
	return tool.Command{
		Program:    "git",
		Args:       append([]string{"-c", "core.fsmonitor=false", "-c", "core.hooksPath=" + os.DevNull}, args...),
		Dir:        dir,
		Env:        []string{"GIT_OPTIONAL_LOCKS=0", "GIT_ALLOW_PROTOCOL="},
		Unset:      []string{"GIT_DIR", "GIT_COMMON_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY"},
		IsQuestion: true,
	}
}

// A Repo is a repository at the commit that it had when it was opened. It is safe for concurrent use.
type Repo struct {
	Top    string // absolute path of the work tree
	Commit string // empty if the repository has no commit yet
	Branch string // empty if HEAD is detached

	tools     tool.Runner
	index     string // absolute path of the index
	objects   string // absolute path of the directory of objects
	isShallow bool
	settings  map[string]string // those of the section "core" that decide whether a file counts as changed

	// tree returns the files and directories of Commit, by slash-separated path.
	tree func() (map[string]entry, error)
}

// An entry is a file, link, directory or submodule in a commit or in the index.
type entry struct{ mode, id string }

// The modes of entries.
const (
	modeFile       = "100644"
	modeExecutable = "100755"
	modeLink       = "120000"
	modeTree       = "040000"
	modeSubmodule  = "160000"
)

func (e entry) isBlob() bool { return e.mode != "" && e.mode != modeTree && e.mode != modeSubmodule }

// An Opener returns the repository of the work tree at top. It opens each only once, so all its callers see the same
// commit. It is safe for concurrent use.
type Opener func(top string) (*Repo, error)

// NewOpener returns an Opener. Ctx also applies when a repository reads its commit.
func NewOpener(ctx context.Context, tools tool.Runner) Opener {
	var opened sync.Map
	return func(top string) (*Repo, error) {
		once, _ := opened.LoadOrStore(top, sync.OnceValues(func() (*Repo, error) { return open(ctx, tools, top) }))
		return once.(func() (*Repo, error))()
	}
}

func open(ctx context.Context, tools tool.Runner, top string) (*Repo, error) {
	r := &Repo{Top: top, tools: tools}

	var wg sync.WaitGroup
	wg.Go(func() { r.settings = r.readSettings(ctx) })
	out, err := r.run(ctx, "", "rev-parse", "--is-shallow-repository", "--git-path", "index", "--git-path", "objects",
		"--revs-only", "HEAD^{commit}", "--symbolic-full-name", "HEAD")
	wg.Wait()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, ErrNotInstalled
	}
	if err != nil {
		return nil, err
	}

	lines := append(split(out, "\n"), "", "") // the last two are missing before the first commit
	if len(lines) < 5 {
		return nil, fmt.Errorf("git rev-parse printed %.100q", out)
	}
	r.isShallow = lines[0] == "true"
	r.index = r.absolute(lines[1])
	r.objects = r.absolute(lines[2])
	r.Commit = lines[3]

	ref := lines[4]
	if r.Commit == "" || ref == "" {
		ref, _ = r.run(ctx, "", "symbolic-ref", "--quiet", "HEAD") // rev-parse has reported the same errors
	}
	if ref != "HEAD" {
		r.Branch = strings.TrimPrefix(strings.TrimSpace(ref), "refs/heads/")
	}

	r.tree = sync.OnceValues(func() (map[string]entry, error) { return r.readTree(ctx) })
	return r, nil
}

// run returns the output of git with the given arguments.
func (r *Repo) run(ctx context.Context, stdin string, args ...string) (string, error) {
	c := Command(r.Top, args...)
	c.Stdin = stdin
	c.Env = append(c.Env, "GIT_CEILING_DIRECTORIES="+filepath.Dir(r.Top)) // git would skip a damaged .git
	return r.output(ctx, c)
}

// output runs a command. Exit status 1 without a message is no error, because git uses it as an answer.
func (r *Repo) output(ctx context.Context, c tool.Command) (string, error) {
	out, err := r.tools.Run(ctx, c)
	if failed, ok := errors.AsType[*tool.Error](err); ok && failed.Exit.ExitCode() == 1 && len(out.Stderr) == 0 {
		err = nil
	}
	return string(out.Stdout), err
}

// absolute returns the path on this machine for one that git has printed.
func (r *Repo) absolute(name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(r.Top, filepath.FromSlash(name))
}

func (r *Repo) readTree(ctx context.Context) (map[string]entry, error) {
	if r.Commit == "" {
		return nil, nil
	}
	out, err := r.run(ctx, "", "ls-tree", "-r", "-t", "-z", "--full-tree", r.Commit)

	tree := make(map[string]entry)
	for _, line := range split(out, "\x00") {
		about, name, _ := strings.Cut(line, "\t")
		if fields := strings.Fields(about); len(fields) == 3 && filepath.IsLocal(name) {
			tree[name] = entry{mode: fields[0], id: fields[2]}
		}
	}
	return tree, err
}

// plainSetting matches a line of git config --get-regexp that is safe to copy.
var plainSetting = lazyregexp.New(`(?m)^core\.(\w+) (\w+)$`)

func (r *Repo) readSettings(ctx context.Context) map[string]string {
	out, _ := r.run(ctx, "", "config", "--get-regexp", `^core\.(filemode|symlinks|autocrlf|eol)$`) // the defaults apply after an error

	settings := make(map[string]string)
	for _, m := range plainSetting.FindAllStringSubmatch(out, -1) {
		settings[m[1]] = m[2]
	}
	return settings
}

// hasModes reports whether the work tree can store executable bits.
func (r *Repo) hasModes() bool { return r.settings["filemode"] != "false" }

// blobs returns the content of objects by their IDs. It omits those that do not fit into room bytes.
func (r *Repo) blobs(ctx context.Context, ids []string, room int) (map[string][]byte, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	out, err := r.run(ctx, join(ids, "\n"), "cat-file", "--batch-check")
	if err != nil {
		return nil, err
	}

	var wanted []string
	for _, line := range split(out, "\n") {
		if id, size, ok := parseBlobHeader(line); ok && size <= room {
			wanted = append(wanted, id)
			room -= size
		}
	}
	if out, err = r.run(ctx, join(wanted, "\n"), "cat-file", "--batch"); err != nil {
		return nil, err
	}

	found := make(map[string][]byte)
	for rest := []byte(out); len(rest) > 0; {
		header, body, _ := bytes.Cut(rest, []byte("\n"))
		id, size, ok := parseBlobHeader(string(header))
		if !ok || size >= len(body) {
			return nil, fmt.Errorf("git cat-file printed %.100q", header)
		}
		found[id] = body[:size]
		rest = body[size+1:]
	}
	return found, nil
}

// parseBlobHeader parses a line of git cat-file --batch.
func parseBlobHeader(line string) (id string, size int, ok bool) {
	id, digits, _ := strings.Cut(line, " blob ")
	size, err := strconv.Atoi(digits)
	return id, size, err == nil && size >= 0
}

// split returns the records of a text, each of which ends with end.
func split(text, end string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, end), end)
}

// join is the inverse of split.
func join(records []string, end string) string {
	if len(records) == 0 {
		return ""
	}
	return strings.Join(records, end) + end
}
