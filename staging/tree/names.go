package tree

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxSuffix bounds the number in a name such as NAME~2.
const maxSuffix = 10_000

var errBadName = errors.New("not a valid file name on this system")

// checkName returns errBadName if other programs of this system could not open a file with the given name.
// The calls of [os.Root] on Windows do not reject all such names.
func checkName(name string) error {
	if runtime.GOOS != "windows" {
		return nil
	}
	if _, err := filepath.Localize(name); err != nil || hasSpecialBytes(name) {
		return errBadName
	}
	return nil
}

// checkPath calls checkName with each name in a slash-separated path.
func checkPath(path string) error {
	for name := range strings.SplitSeq(path, "/") {
		if name != "" && name != "." && name != ".." && checkName(name) != nil {
			return errBadName
		}
	}
	return nil
}

// hasSpecialBytes reports whether Windows forbids or drops a part of a name.
func hasSpecialBytes(name string) bool {
	return escapeBytes(name) != strings.ReplaceAll(name, "%", "%25")
}

// mayBeChanged reports whether a file system might create a file under another name than the given one, without
// an error. Linux's drivers for FAT and exFAT drop dots at the end.
func mayBeChanged(name string) bool { return strings.HasSuffix(name, ".") || checkName(name) != nil }

// dropsDots reports whether the file system of dir ignores dots at the end of a name.
func dropsDots(dir *os.Root) bool {
	name := ".zorilla-" + rand.Text()
	if dir.Mkdir(name+".", 0o700) != nil {
		return false
	}
	defer dir.Remove(name + ".")
	_, err := dir.Lstat(name)
	return err == nil
}

// isListed reports whether a directory has an entry that is spelled exactly like name.
func isListed(dir *os.Root, name string) bool {
	entries, _ := fs.ReadDir(disk.FS{Dir: dir}, ".") // the caller then chooses another name
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name })
}

// claim calls the function create with the file name base. If the name exists, it fails, replaces the file
// or picks another name, as c specifies. It returns the name that was used. The function must fail if the
// name exists. That way the file system decides which names are equal, as it must if it ignores case.
func (c Conflict) claim(dir *os.Root, base string, create func(base string) error) (string, error) {
	if c == Rename {
		return claimFreeName(dir, base, create)
	}

	if err := checkName(base); err != nil {
		return "", err
	}
	err := create(base)
	if c == Replace && errors.Is(err, fs.ErrExist) {
		if err := dir.Remove(base); err != nil {
			return "", err
		}
		err = create(base)
	}
	return base, err
}

// claimFreeName calls the function create with the names base, base~2, base~3 and so on, until one does
// not exist yet. It escapes a name that the file system rejects.
func claimFreeName(dir *os.Root, base string, create func(base string) error) (string, error) {
	if checkName(base) != nil || (mayBeChanged(base) && dropsDots(dir)) {
		return claimNumbered(escapeName(base), create)
	}

	name, err := claimNumbered(base, create)
	if disk.IsBadName(err) || errors.Is(err, fs.ErrNotExist) { // exfat-fuse reports a forbidden character in this way
		return claimNumbered(escapeName(base), create)
	}
	return name, err
}

// reasonFor returns why an entry has got the name used instead of the name wanted.
func reasonFor(wanted, used string) Reason {
	if IsNumbered(used, wanted) {
		return NameTaken
	}
	return NameInvalid
}

// IsNumbered reports whether name is one of original~2, original~3 and so on.
func IsNumbered(name, original string) bool {
	digits, ok := strings.CutPrefix(name, original+"~")
	_, err := strconv.ParseUint(digits, 10, 16)
	return ok && err == nil
}

func claimNumbered(base string, create func(base string) error) (string, error) {
	name := base
	for n := 2; ; n++ {
		err := create(name)
		if !errors.Is(err, fs.ErrExist) || n == maxSuffix {
			return name, err
		}
		name = base + "~" + strconv.Itoa(n)
	}
}

// Lengths of an escaped name in bytes. An encrypted home directory allows only 143.
const (
	maxEscaped   = 136 // leaves room for a number
	keptPrefix   = 100
	maxExtension = 16
)

// escapeName returns a name that every file system accepts. It escapes special bytes, puts "_" before the name
// of a device, and shortens a long name.
func escapeName(name string) string {
	s := escapeBytes(name)
	if stem, _, _ := strings.Cut(s, "."); isDevice(strings.TrimRight(stem, " ")) {
		s = "_" + s
	}
	if len(s) <= maxEscaped {
		return s
	}

	extension := path.Ext(s)
	if len(extension) > maxExtension {
		extension = ""
	}
	sum := blake3.Sum256([]byte(name))
	return fmt.Sprintf("%s~%x%s", strings.ToValidUTF8(s[:keptPrefix], ""), sum[:4], extension)
}

// escapeBytes writes invalid UTF-8, "%" and the characters that Windows forbids as "%" and two hexadecimal digits.
func escapeBytes(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		r, size := utf8.DecodeRuneInString(name[i:])
		last := i == len(name)-1
		control := r < ' '
		reserved := strings.ContainsRune(`<>:"|?*\%`, r) || (last && (r == '.' || r == ' '))
		escaped := r == utf8.RuneError || control || reserved
		if size == 1 && escaped {
			fmt.Fprintf(&b, "%%%02X", name[i])
		} else {
			b.WriteString(name[i : i+size])
		}
		i += size
	}
	return b.String()
}

// isDevice reports whether Windows reserves a name for a device.
func isDevice(stem string) bool {
	stem = strings.ToUpper(stem)
	switch stem {
	case "CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$":
		return true
	}
	isPort := strings.HasPrefix(stem, "COM") || strings.HasPrefix(stem, "LPT")
	return isPort && utf8.RuneCountInString(stem) == 4 && strings.Contains("0123456789¹²³", stem[3:])
}

// split returns the directory and the last element of a slash-separated path. The directory of a
// name at the top is "".
func split(name string) (dir, base string) {
	dir, base = path.Split(name)
	return strings.TrimSuffix(dir, "/"), base
}

// join is the inverse of [split].
func join(dir, base string) string {
	if dir == "" {
		return base
	}
	return dir + "/" + base
}
