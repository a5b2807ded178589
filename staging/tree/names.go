package tree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxSuffix bounds the number in a name such as NAME~2.
const maxSuffix = 10_000

var errBadName = errors.New("not a valid file name on this system")

// checkName returns errBadName if this system would not read a slash-separated path as the same
// list of names. For example, Windows gives a meaning to backslashes and to the name NUL.
func checkName(name string) error {
	if runtime.GOOS != "windows" {
		return nil
	}
	if _, err := filepath.Localize(name); err != nil {
		return errBadName
	}
	return nil
}

// claim calls the function create with the file name base. If the name exists, it fails, replaces the file
// or picks another name, as c specifies. It returns the name that was used. The function must fail if the
// name exists. That way the file system decides which names are equal, as it must if it ignores case.
func (c Conflict) claim(dir *os.Root, base string, create func(base string) error) (string, error) {
	try := func(base string) error {
		if err := checkName(base); err != nil {
			return err
		}
		return create(base)
	}

	if c == Rename {
		return claimFreeName(base, try)
	}

	err := try(base)
	if c == Replace && errors.Is(err, fs.ErrExist) {
		if err := dir.Remove(base); err != nil {
			return "", err
		}
		err = try(base)
	}
	return base, err
}

// claimFreeName calls the function create with the names base, base~2, base~3 and so on, until one does
// not exist yet. It escapes a name that the file system rejects.
func claimFreeName(base string, create func(base string) error) (string, error) {
	name, err := claimNumbered(base, create)
	if errors.Is(err, errBadName) || disk.IsBadName(err) {
		return claimNumbered(escapeName(base), create)
	}
	return name, err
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

// escapeName returns a name that every file system accepts. It writes invalid UTF-8 and special
// characters as "%" and two hexadecimal digits, and shortens a long name.
func escapeName(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		r, size := utf8.DecodeRuneInString(name[i:])
		last := i == len(name)-1
		control := r < ' ' || r == 0x7F
		reserved := strings.ContainsRune(`<>:"|?*\%`, r) || last && (r == '.' || r == ' ')
		escaped := r == utf8.RuneError || control || reserved
		if size == 1 && escaped {
			fmt.Fprintf(&b, "%%%02X", name[i])
		} else {
			b.WriteString(name[i : i+size])
		}
		i += size
	}

	s := b.String()
	if stem, _, _ := strings.Cut(s, "."); isDevice(stem) {
		s = "_" + s
	}
	if len(s) > 200 { // leaves room for a suffix within the usual limit of 255 bytes
		sum := blake3.Sum256([]byte(name))
		s = fmt.Sprintf("%s~%x", strings.ToValidUTF8(s[:180], ""), sum[:4])
	}
	return s
}

// isDevice reports whether Windows reserves a name for a device.
func isDevice(stem string) bool {
	stem = strings.ToUpper(stem)
	switch stem {
	case "CON", "PRN", "AUX", "NUL":
		return true
	}
	isPort := strings.HasPrefix(stem, "COM") || strings.HasPrefix(stem, "LPT")
	return isPort && len(stem) == 4 && '0' <= stem[3] && stem[3] <= '9'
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
