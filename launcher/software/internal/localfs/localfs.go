// Package localfs examines and reads the files of this machine, with limits on their size.
package localfs

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Size returns the size in bytes of a file, or of all files below a directory.
func Size(path string) (size int64, err error) {
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return 0, err
	}
	err = filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	return size, err
}

// blockSize is the least that a file counts in [SizeUpTo]. It bounds the number of files that are examined.
const blockSize = 4096

// SizeUpTo is like [Size], but stops counting at limit, and skips what it cannot read.
func SizeUpTo(path string, limit int64) (size int64) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return 0
	}

	filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // the function returns no error
		if err != nil || d.IsDir() {
			return nil
		}
		info, err := d.Info()
		if err == nil {
			size += max(info.Size(), blockSize)
		}
		if size >= limit {
			return fs.SkipAll
		}
		return nil
	})
	return min(size, limit)
}

// IsHex reports whether s consists of hexadecimal digits, and is not empty.
func IsHex(s string) bool { return s != "" && strings.Trim(s, "0123456789abcdefABCDEF") == "" }

// RemoveDir removes a temporary directory.
func RemoveDir(dir string) { disk.Remove(dir) } //nolint:errcheck // pruning the cache removes leftovers

// IsSameFile reports whether two paths name one existing file.
func IsSameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// IsDir reports whether path is a directory, or a link to one.
func IsDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// IsFile reports whether path is a regular file, or a link to one.
func IsFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// ReadText reads a text file of at most 64 MiB, and returns its content as UTF-8.
func ReadText(path string) ([]byte, error) {
	data, err := ReadBytes(path)
	return textfile.Decode(data), err
}

// ReadBytes returns the bytes of a regular file of at most 64 MiB.
func ReadBytes(path string) ([]byte, error) {
	const maxSize = 64 << 20
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", path)
	case info.Size() > maxSize:
		return nil, fmt.Errorf("%s: the file is larger than 64 MiB", path)
	}
	return os.ReadFile(path)
}

// MaxScriptBytes is the size of the largest file that [ReadScript] reads.
const MaxScriptBytes = 1 << 20

// ReadScript returns the text of a small regular file, and "" for any other file.
func ReadScript(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > MaxScriptBytes {
		return ""
	}
	text, _ := ReadText(file) // the program reports an unreadable script
	return string(text)
}

// Sum returns the SHA-256 of data in hexadecimal, as in lock files.
func Sum(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// Absolute returns path resolved relative to dir. The result is clean, so it names the same file as a prefix of
// [filepath.Join] does, even if a link precedes "..".
func Absolute(dir, path string) string {
	if format.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// SlashRel returns the slash-separated path of file relative to dir, which contains it.
func SlashRel(dir, file string) string {
	rel, _ := filepath.Rel(dir, file) // cannot fail: both paths are absolute
	return filepath.ToSlash(rel)
}

// Stamp returns a text that changes when the file at path does. It is empty if there is no such file.
func Stamp(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d", info.Size(), info.ModTime().UnixNano())
}

// Expand returns text with each ${NAME} replaced by the result of getenv.
func Expand(text string, getenv func(string) string) string {
	return variable.ReplaceAllStringFunc(text, func(name string) string { return os.Expand(name, getenv) })
}

// Settings parses KEY = VALUE lines, as in the configuration files of npm and pip. Later files take
// precedence.
func Settings(getenv func(string) string, files ...string) map[string]string {
	all := make(map[string]string)
	for _, file := range files {
		for _, m := range setting.FindAllStringSubmatch(Expand(ReadScript(file), getenv), -1) {
			all[m[1]] = strings.Trim(strings.Join(strings.Fields(m[2]), " "), `"'`)
		}
	}
	return all
}

var (
	variable = lazyregexp.New(`\$\{\w+\}`)
	setting  = lazyregexp.New(`(?m)^[ \t]*([^#;=\s]+)[ \t]*=[ \t]*(.*(?:\n[ \t]+https?://.*)*)`)
)
