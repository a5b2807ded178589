package record

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A pointer creates a file that leads to a directory. The target is relative to the file's own directory.
type pointer func(target, name string) error

// pointers returns the forms of [LastOut], the best first.
func pointers(umask disk.Umask) []pointer {
	text := func(target, name string) error {
		return umask.WriteFile(disk.Paths{}, name, []byte(filepath.ToSlash(target)+"\n"))
	}
	return []pointer{os.Symlink, makeJunction, text}
}

// pointLast makes [LastOut] in dir lead to an output directory, in the first of the forms that works. It does
// nothing if the user has another file with that name.
func pointLast(dir, out string, forms []pointer) {
	last := filepath.Join(dir, LastOut)
	if _, err := os.Lstat(last); !errors.Is(err, fs.ErrNotExist) && LastTarget(dir) == "" {
		return
	}
	target, err := filepath.Rel(dir, out)
	if err != nil {
		return
	}

	temp := filepath.Join(dir, ".zorilla-last-"+filepath.Base(out))
	defer os.Remove(temp)
	for _, create := range forms {
		if create(target, temp) != nil {
			os.Remove(temp)
			continue
		}
		if os.Rename(temp, last) != nil { // Windows cannot replace a link to a directory
			os.Remove(last)
			os.Rename(temp, last) //nolint:errcheck // no result depends on it
		}
		return
	}
}

// LastTarget returns the output directory that [LastOut] in dir leads to, or "" if there is none.
func LastTarget(dir string) string {
	target, err := os.Readlink(filepath.Join(dir, LastOut))
	if err != nil {
		target = lastText(dir)
	}
	if target == "" || filepath.IsAbs(target) {
		return target
	}
	return filepath.Join(dir, target)
}

// OwnLast is like [LastTarget]. If that directory is another user's, it returns the newest one of the current user
// instead. If there is none, it returns only the name of the other user.
//
// Some file systems give all files to one user, so a run that is recorded in stateDir counts as the current user's.
func OwnLast(dir, stateDir string) (out, otherUser string) {
	isRecorded := func(out string) bool {
		_, run := SplitOut(out)
		return run != "" && stateDir != "" && isPlainDir(filepath.Join(stateDir, stateRunsName, run))
	}

	target := LastTarget(dir)
	otherUser = otherOwner(target)
	if otherUser == "" || isRecorded(target) {
		return target, ""
	}
	for _, o := range slices.Backward(ListOutputs(dir)) {
		if o.OtherUser == "" || isRecorded(o.Path) {
			return o.Path, ""
		}
	}
	return "", otherUser
}

// LastHolder returns the user whose [LastOut] could not be made to lead to this directory, or "". In a directory with
// the sticky bit, only its owner can replace a link.
func (o *Out) LastHolder() string {
	dir, _ := SplitOut(o.Path)
	if o.named || LastTarget(dir) != o.before || o.before == o.Path {
		return ""
	}
	return otherOwner(filepath.Join(dir, LastOut))
}

// lastText returns the path in [LastOut], or "" unless that is a text file that pointLast has written.
func lastText(dir string) string {
	text, _ := disk.ReadSmall(disk.FS{Dir: disk.Paths{}}, filepath.Join(dir, LastOut))
	run, ok := strings.CutPrefix(strings.TrimSpace(string(text)), RunsDir+"/")
	if !ok || !isRunName(run) {
		return ""
	}
	return filepath.Join(RunsDir, run)
}

// LastAsText returns the relative path of the output directory if [LastOut] is a text file with that path,
// and otherwise "".
func (o *Out) LastAsText() string {
	dir, _ := SplitOut(o.Path)
	if text := lastText(dir); filepath.Join(dir, text) == o.Path {
		return text
	}
	return ""
}
