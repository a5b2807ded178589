package tree

import (
	"io/fs"
	"strings"
	"testing"
	"unicode/utf8"
)

// restrictiveDir is a directory on a file system that ignores case and accepts only short UTF-8 names.
type restrictiveDir map[string]bool

func (n restrictiveDir) create(base string) error {
	if !utf8.ValidString(base) || strings.ContainsAny(base, ":?") || len(base) > 255 {
		return badName
	}
	key := strings.ToLower(base)
	if n[key] {
		return &fs.PathError{Op: "open", Path: base, Err: fs.ErrExist}
	}
	n[key] = true
	return nil
}

func TestRename(t *testing.T) {
	long := strings.Repeat("é", 200)
	dir := make(restrictiveDir)
	for _, tt := range []struct{ base, want string }{
		{"readme", "readme"},
		{"README", "README~2"},
		{"Readme", "Readme~3"},
		{"r\xe9sultat", "r%E9sultat"},
		{"R\xe9sultat", "R%E9sultat~2"},
		{"12:30?", "12%3A30%3F"},
		{long, ""},
		{long + "x", ""},
	} {
		got, err := Rename.claim(nil, tt.base, dir.create)
		if err != nil || tt.want != "" && got != tt.want {
			t.Errorf("%q is named %q, %v; want %q", tt.base, got, err, tt.want)
		}
	}
}

func TestEscapeName(t *testing.T) {
	for name, want := range map[string]string{"nul.txt": "_nul.txt", "COM1": "_COM1", "common": "common", "a.": "a%2E", "100%": "100%25", "é\x01": "é%01"} {
		if got := escapeName(name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}
