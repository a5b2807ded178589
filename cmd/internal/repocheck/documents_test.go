package repocheck

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

// The README names tests as evidence for its claims, and the pages for contributors tell readers to run some.
func TestDocumentsNameExistingTests(t *testing.T) {
	t.Parallel()
	declared := declaredTests(t)
	mention := regexp.MustCompile("`(Test[A-Z]\\w*)")

	for _, document := range []string{"README.md", ".github/ARCHITECTURE.md", ".github/CONTRIBUTING.md"} {
		text, err := fs.ReadFile(repository, document)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range mention.FindAllStringSubmatch(string(text), -1) {
			if !declared[m[1]] {
				t.Errorf("%s names %s, which does not exist", document, m[1])
			}
		}
	}
}

// declaredTests returns the names of the repository's test functions, for all systems.
func declaredTests(t *testing.T) map[string]bool {
	t.Helper()
	declaration := regexp.MustCompile(`\nfunc (Test\w+)\(`)
	names := make(map[string]bool)

	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		if name == ".git" && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		src, err := fs.ReadFile(repository, name)
		for _, m := range declaration.FindAllSubmatch(src, -1) {
			names[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
