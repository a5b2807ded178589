package disk

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// BaseName returns the name of the per-user directory that Zorilla creates in a scratch directory. It
// contains the user's sessions and cached pilot binaries. If another user has taken the name, [OwnDir]
// appends a dot and eight characters. On Windows, which has no user IDs, uid is -1.
func BaseName(uid int) string {
	if uid < 0 {
		return "zorilla-tmp"
	}
	return fmt.Sprintf("zorilla-%d", uid)
}

// IsBase reports whether the last element of path is this user's [BaseName], with or without the suffix.
func IsBase(path string) bool {
	name := BaseName(os.Getuid())
	rest, ok := strings.CutPrefix(filepath.Base(path), name)
	isSuffix := len(rest) == 9 && rest[0] == '.'
	return ok && (rest == "" || isSuffix)
}

// OwnDir returns the user's private directory below parent, and creates it if necessary. The parent may be
// writable by others, as /tmp is.
func OwnDir(parent string) (string, error) {
	if err := CheckParent(parent); err != nil {
		return "", err
	}

	base := filepath.Join(parent, BaseName(os.Getuid()))
	err := SafeDir(base)
	if !IsTaken(err) {
		return base, err
	}

	others, _ := os.ReadDir(parent) // empty if the parent cannot be listed
	for _, e := range others {
		if path := filepath.Join(parent, e.Name()); path != base && IsBase(path) && CheckDir(path) == nil {
			return path, nil
		}
	}

	for range 3 {
		path := base + "." + strings.ToLower(rand.Text()[:8])
		if err = os.Mkdir(path, 0o700); err == nil {
			return path, nil
		}
	}
	return "", err
}

// SafeDir creates a directory with mode 0700 unless it exists. It returns a [*TakenError] if another user
// could have created the directory or can access it. On a shared host, a name in /tmp may belong to
// anyone.
func SafeDir(path string) error {
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create a private directory: %w", err)
	}
	return CheckDir(path)
}

// IsTaken reports whether err matches a [*TakenError].
func IsTaken(err error) bool {
	_, taken := errors.AsType[*TakenError](err)
	return taken
}

// A TakenError reports that a path is not a directory that only this user can access.
type TakenError struct{ Path, Why string }

func (e *TakenError) Error() string { return e.Path + " " + e.Why }

// CheckDir performs the checks of [SafeDir] without creating anything. If path is below a base directory (see [IsBase]),
// that directory must pass them too. Otherwise its owner could replace path after the check.
func CheckDir(path string) error {
	info, err := os.Lstat(path)
	if err == nil {
		err = checkPrivate(path, info)
	}
	if err != nil || IsBase(path) {
		return err
	}

	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if IsBase(dir) {
			return CheckDir(dir)
		}
	}
	return nil
}

// OpenPrivate opens a directory that passes [CheckDir]. Names that are relative to the result stay in that directory,
// even if another user takes its path afterwards.
func OpenPrivate(path string) (*os.Root, error) {
	if err := CheckDir(path); err != nil {
		return nil, err // without this, a named pipe would block the next call
	}
	root, err := OpenRoot(path)
	if err != nil {
		return nil, err
	}

	opened, err := root.Stat(".")
	if err == nil {
		err = cmp.Or(checkPrivate(path, opened), CheckDir(path))
	}
	if err != nil {
		root.Close()
		return nil, err
	}
	return root, nil
}

// checkPrivate returns a [*TakenError] unless info describes a directory that only this user can access. The shell
// function gat_enter of package gat has the same rules.
func checkPrivate(path string, info fs.FileInfo) error {
	if !info.IsDir() {
		return &TakenError{path, "is not a directory"}
	}
	if uid, _, ok := OwnersOf(info); ok && uid != os.Getuid() {
		return &TakenError{path, fmt.Sprintf("belongs to another user (uid %d)", uid)}
	}
	if hasModeBits && info.Mode().Perm()&0o077 != 0 {
		return &TakenError{path, fmt.Sprintf("is accessible to other users (mode %04o)", info.Mode().Perm())}
	}
	return nil
}

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// CheckParent returns an error for a directory in which another user could replace this user's files. It
// checks every directory and every symbolic link in the path:
//
//   - The owner must be this user, root, or the owner of the root directory. (In a user namespace, root
//     appears under another user ID.) The sticky bit does not restrict the owner.
//   - A directory that other users may write to must have the sticky bit, as /tmp has. Members of this
//     user's groups are trusted, because on many clusters all disks belong to groups.
//
// The shell function gat_open of package gat has the same rules.
func CheckParent(dir string) error {
	if !hasModeBits {
		_, err := os.Stat(dir)
		return err
	}

	// Make the path absolute by hand, because filepath.Abs would remove ".." before links are resolved.
	if !filepath.IsAbs(dir) {
		wd, err := os.Getwd()
		if err != nil {
			return err
		}
		dir = wd + "/" + dir
	}

	root, err := os.Lstat("/")
	if err != nil {
		return err
	}
	admin, _, _ := OwnersOf(root)

	at := "/"
	links := 0
	for rest := "./" + dir; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		path := filepath.Join(at, name)
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		if err := checkStep(path, info, admin); err != nil {
			return err
		}

		if info.Mode()&fs.ModeSymlink == 0 {
			at = path
			continue
		}

		target, err := os.Readlink(path)
		if err != nil {
			return err
		}
		links++
		if links > maxLinks {
			return fmt.Errorf("%s: too many levels of symbolic links", dir)
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		rest = target + "/" + rest
	}
	return nil
}

// checkStep returns an error if another user could replace the contents of one directory or link in a
// path. The rules are those of [CheckParent].
func checkStep(path string, info fs.FileInfo, admin int) error {
	uid, gid, _ := OwnersOf(info)
	mode := info.Mode()
	switch {
	case uid != 0 && uid != admin && uid != os.Getuid():
		return fmt.Errorf("%s: belongs to another user (uid %d), who could replace the files in it", path, uid)
	case mode&(fs.ModeSymlink|fs.ModeSticky) != 0:
		return nil
	case mode&0o002 != 0, mode&0o020 != 0 && !inGroup(gid):
		return fmt.Errorf("%s: other users could replace files in this directory, because it is writable and has no sticky bit (mode %04o)", path, mode.Perm())
	}
	return nil
}
