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
	if strings.Contains(base, "|") {
		return fs.ErrNotExist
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
		{"a|b", "a%7Cb"},
	} {
		got, err := Rename.claim(nil, tt.base, dir.create)
		if err != nil || (tt.want != "" && got != tt.want) {
			t.Errorf("%q is named %q, %v; want %q", tt.base, got, err, tt.want)
		}
	}
}

func TestEscapeName(t *testing.T) {
	for name, want := range map[string]string{"nul.txt": "_nul.txt", "COM1": "_COM1", "common": "common", "a.": "a%2E", "100%": "100%25", "é\x01": "é%01",
		"aux .c": "_aux .c", "conin$": "_conin$", "lpt²": "_lpt²", "com10": "com10", `a\b `: "a%5Cb%20"} {
		if got := escapeName(name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}

func TestShortenedName(t *testing.T) {
	long := strings.Repeat("é:", 80)
	a := escapeName(long + "a.csv")
	b := escapeName(long + "b.csv")
	if a == b || len(a) > maxEscaped || !utf8.ValidString(a) || !strings.HasSuffix(a, ".csv") {
		t.Errorf("got %q and %q; want two short, valid names with the extension", a, b)
	}
}

func TestSpecialBytes(t *testing.T) {
	for name, want := range map[string]bool{"100% é.txt": false, ".a b": false, "a.": true, "a ": true, "a:b": true, `a\b`: true, "a\n": true, "\xff": true} {
		if got := hasSpecialBytes(name); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
}
