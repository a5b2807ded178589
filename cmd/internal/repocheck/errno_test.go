package repocheck

import (
	"go/build"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

// Code that compiles for Windows does not compare an error with a constant that Windows never returns.
func TestSystemErrorsMatchOnWindows(t *testing.T) {
	t.Parallel()
	windows := build.Default
	windows.GOOS = "windows"
	comparison := regexp.MustCompile(`errors\.Is\([^()]*syscall\.E(CONN\w+|ADDR\w+|\w+UNREACH|PIPE|NOSPC|DQUOT|TIMEDOUT)\)`)

	err := fs.WalkDir(repository, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(repository, name)
		found := comparison.Find(text)
		if found == nil {
			return err
		}

		compiles, err := windows.MatchFile(path.Join("../../..", path.Dir(name)), path.Base(name))
		if compiles {
			t.Errorf("%s: %s is always false on Windows: use gat/x/errno", name, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
