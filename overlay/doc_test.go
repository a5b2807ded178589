package overlay_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Every test that the package comment names exists.
func TestNamedTestsExist(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	rules := regexp.MustCompile(`(?m)^//\t(\S+) (Test\w+)$`).FindAllStringSubmatch(string(text), -1)
	if len(rules) == 0 {
		t.Fatal("doc.go names no tests")
	}
	for _, r := range rules {
		files, err := filepath.Glob(filepath.Join("..", filepath.FromSlash(r[1]), "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, name := range files {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			found = found || strings.Contains(string(b), "\nfunc "+r[2]+"(t *testing.T)")
		}
		if !found {
			t.Errorf("doc.go names %s, which does not exist in %s", r[2], r[1])
		}
	}
}
