package git

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Limits of a patch, in bytes of the files that it describes.
const (
	maxTracked   = 8 << 20 // for the old versions, and again for the new ones
	maxUntracked = 2 << 20
)

// A File is a regular file or symbolic link of a work tree, as a run has sent it.
type File struct {
	Mode   fs.FileMode
	Size   int64
	Source bool // the name is that of a source file, so a patch prefers it to other new files

	// Write writes the content, or the target of a link. It is nil if the file is too large to read.
	Write func(io.Writer) error
}

func (f File) mode() string {
	switch {
	case f.Mode&fs.ModeSymlink != 0:
		return modeLink
	case f.Mode&0o100 != 0:
		return modeExecutable
	}
	return modeFile
}

func (f File) read() ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, f.Size))
	err := f.Write(b)
	return b.Bytes(), err
}

// An Omission is the reason why a patch lacks a file that may differ from the commit.
type Omission string

// The reasons for an omission.
const (
	TooLarge Omission = "size"
	Secret   Omission = "secret"
	Private  Omission = "private" // the name or the mode suggests that the file is not for other readers
	Filtered Omission = "filter"  // git stores the file through a filter, such as LFS or git-crypt
)

// A Comparison describes the files to compare with a commit.
type Comparison struct {
	Files map[string]File // by slash-separated path in the work tree
	// Prefix is put before each path in the result.
	Prefix string
	// Covers reports whether a path would be among Files if it existed.
	Covers func(name string) bool
	// IsSecret reports whether a version of a file must stay out of the patch.
	IsSecret func(name string, content []byte) bool
}

// Changes are the differences between some files and a commit.
type Changes struct {
	Patch   []byte   // in the format of git diff --binary
	Files   []string // the paths in Patch
	Omitted map[string]Omission
}

// Changes compares files with the commit. New files that git ignores do not count as changes, and nor do line endings
// that git may have converted.
func (r *Repo) Changes(ctx context.Context, c Comparison) (Changes, error) {
	tree, err := r.tree()
	if err != nil {
		return Changes{}, err
	}
	tracked, untracked, err := r.differing(ctx, tree, c)
	if err != nil {
		return Changes{}, err
	}
	filtered, err := r.filtered(ctx, slices.Concat(tracked, untracked))
	if err != nil {
		return Changes{}, err
	}

	private, err := r.private(ctx, untracked, c.Files)
	if err != nil {
		return Changes{}, err
	}

	var ids []string
	for _, name := range tracked {
		ids = append(ids, tree[name].id)
	}
	old, err := r.blobs(ctx, ids, maxTracked)
	if err != nil {
		return Changes{}, err
	}

	changes := Changes{Omitted: make(map[string]Omission)}
	add := func(names []string, room int64) error {
		for _, name := range names {
			was := tree[name]
			file, exists := c.Files[name]
			content, isKnown := old[was.id]
			switch {
			case filtered[name]:
				changes.Omitted[c.Prefix+name] = Filtered
				continue
			case was.isBlob() && !isKnown, exists && (file.Write == nil || file.Size > room):
				changes.Omitted[c.Prefix+name] = TooLarge
				continue
			}

			var from, to version
			if was.isBlob() {
				from = version{was.mode, content}
			}
			if exists {
				if to, err = r.newVersion(file, from); err != nil {
					return err
				}
			}
			if c.IsSecret(name, from.content) || c.IsSecret(name, to.content) {
				changes.Omitted[c.Prefix+name] = Secret
				continue
			}
			if private[name] || hasPrivateName(name) {
				changes.Omitted[c.Prefix+name] = Private
				continue
			}

			room -= max(file.Size, minCost)
			changes.Patch = r.appendPatch(changes.Patch, c.Prefix+name, from, to)
			changes.Files = append(changes.Files, c.Prefix+name)
		}
		return nil
	}
	err = errors.Join(add(tracked, maxTracked), add(untracked, maxUntracked))
	return changes, err
}

// minCost is the least that a file counts towards the limits of a patch, in bytes. It bounds the number of files.
const minCost = 1 << 10

// newVersion returns the version of a file that git would commit.
func (r *Repo) newVersion(f File, old version) (version, error) {
	content, err := f.read()
	v := version{f.mode(), content}
	if old.mode != "" && !r.hasModes() && v.mode != modeLink && (old.mode != modeLink || runtime.GOOS == "windows") {
		v.mode = old.mode
	}

	isConverted := runtime.GOOS == "windows" && old.mode != "" && isText(content) && !bytes.Contains(old.content, []byte("\r"))
	if isConverted {
		v.content = withUnixLines(content)
	}
	return v, err
}

// differing returns the paths of the commit that differ or were removed, and the new ones that git does not ignore.
// The new ones are ordered by their importance.
func (r *Repo) differing(ctx context.Context, tree map[string]entry, c Comparison) (tracked, untracked []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(c.Files)) { // neighbours are read fastest
		f := c.Files[name]
		was := tree[name]
		if !was.isBlob() {
			untracked = append(untracked, name)
			continue
		}
		same, err := r.matches(f, was)
		if err != nil {
			return nil, nil, err
		}
		if !same {
			tracked = append(tracked, name)
		}
	}

	removed, err := r.removed(ctx, tree, c)
	if err != nil {
		return nil, nil, err
	}
	if untracked, err = r.unignored(ctx, untracked); err != nil {
		return nil, nil, err
	}

	rank := func(name string) int64 {
		if c.Files[name].Source {
			return c.Files[name].Size
		}
		return c.Files[name].Size + maxUntracked
	}
	slices.SortFunc(untracked, func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
	return append(tracked, removed...), untracked, nil
}

// matches reports whether a file is known to equal an entry of the commit.
func (r *Repo) matches(f File, e entry) (bool, error) {
	if f.Write == nil || (f.mode() != e.mode && r.hasModes()) {
		return false, nil
	}
	id, err := r.blobID(f.Size, f.Write)
	if err != nil || id == e.id || f.Size > maxTracked {
		return id == e.id, err
	}

	content, err := f.read()
	return isText(content) && r.idOf(withUnixLines(content)) == e.id, err
}

func withUnixLines(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

// blobID returns the ID that git gives to the content of a file.
func (r *Repo) blobID(size int64, write func(io.Writer) error) (string, error) {
	h := sha1.New()
	if len(r.Commit) == 2*sha256.Size {
		h = sha256.New()
	}
	fmt.Fprintf(h, "blob %d\x00", size)
	err := write(h)
	return hex.EncodeToString(h.Sum(nil)), err
}

func (r *Repo) idOf(content []byte) string {
	id, _ := r.blobID(int64(len(content)), func(w io.Writer) error { // a hash accepts every write
		_, err := w.Write(content)
		return err
	})
	return id
}

// removed returns the sorted paths of the commit that the user has removed from the work tree.
func (r *Repo) removed(ctx context.Context, tree map[string]entry, c Comparison) ([]string, error) {
	top, err := os.OpenRoot(r.Top)
	if err != nil {
		return nil, err
	}
	defer top.Close()

	missing := make(map[string]bool)
	for name, e := range tree {
		if _, exists := c.Files[name]; exists || !e.isBlob() || !c.Covers(name) {
			continue
		}
		info, err := top.Lstat(filepath.FromSlash(name))
		if errors.Is(err, fs.ErrNotExist) || (err == nil && info.IsDir()) || isBelowFile(name, c.Files) {
			missing[name] = true
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}

	out, err := r.run(ctx, "", "ls-files", "-z", "-t")
	for _, line := range split(out, "\x00") {
		if name, isOutsideSparseCheckout := strings.CutPrefix(line, "S "); isOutsideSparseCheckout {
			delete(missing, name)
		}
	}
	return slices.Sorted(maps.Keys(missing)), err
}

// isBelowFile reports whether one of the files has replaced a directory of a path.
func isBelowFile(name string, files map[string]File) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if _, ok := files[dir]; ok {
			return true
		}
	}
	return false
}

// unignored removes the paths that git ignores from a list.
func (r *Repo) unignored(ctx context.Context, names []string) ([]string, error) {
	if len(names) == 0 {
		return nil, nil
	}

	var paths strings.Builder
	for _, name := range names {
		paths.WriteString("./" + name + "\x00") // a leading colon would have a special meaning
	}
	out, err := r.run(ctx, paths.String(), "check-ignore", "-z", "--stdin", "--no-index")

	ignored := make(map[string]bool)
	for _, name := range split(out, "\x00") {
		ignored[strings.TrimPrefix(name, "./")] = true
	}
	if len(ignored) > 0 && err == nil { // the user may have added an ignored file
		out, err = r.run(ctx, "", "ls-files", "-z")
		for _, name := range split(out, "\x00") {
			delete(ignored, name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return ignored[name] }), err
}

// private returns those of the new files that only their owner can read, unless the user has added them to the index.
func (r *Repo) private(ctx context.Context, names []string, files map[string]File) (map[string]bool, error) {
	found := make(map[string]bool)
	for _, name := range names {
		mode := files[name].Mode
		if (mode.IsRegular() && mode&0o044 == 0) || r.inPrivateDir(name) {
			found[name] = true
		}
	}
	if len(found) == 0 {
		return found, nil
	}

	out, err := r.run(ctx, "", "ls-files", "-z")
	for _, name := range split(out, "\x00") {
		delete(found, name)
	}
	return found, err
}

// privateName matches the names that suggest a secret, although they may be those of code or data.
var privateName = lazyregexp.New(`(?i)(^|[._-])(secrets?|credentials?|passwords?|passwd|api[_-]?keys?)([._-]|$)|(^|[._-])token(\.(txt|json|ya?ml))?$`)

// hasPrivateName reports whether an element of a path matches [privateName]. A patch may be published, so it leaves out
// more than a run does.
func hasPrivateName(name string) bool {
	return slices.ContainsFunc(strings.Split(name, "/"), privateName.MatchString)
}

// inPrivateDir reports whether a path leads through a subdirectory of the work tree that only its owner can enter.
func (r *Repo) inPrivateDir(name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		info, err := os.Stat(filepath.Join(r.Top, filepath.FromSlash(dir)))
		if err == nil && info.Mode()&0o011 == 0 {
			return true
		}
	}
	return false
}

// filtered returns those of the paths that git stores through a filter.
func (r *Repo) filtered(ctx context.Context, names []string) (map[string]bool, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out, err := r.run(ctx, join(names, "\x00"), "check-attr", "-z", "--stdin", "filter")

	found := make(map[string]bool)
	for fields := range slices.Chunk(split(out, "\x00"), 3) { // path, attribute and value
		value := fields[len(fields)-1]
		found[fields[0]] = value != "unspecified" && value != "unset"
	}
	return found, err
}
