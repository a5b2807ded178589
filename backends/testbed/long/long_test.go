package long

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

const root = "../../.."

func TestSuiteOf(t *testing.T) {
	const table = `
suite first 1 a subject
	test TestA|TestB$ ./one ./two -parallel 4
suite second 1 a subject
	covers ./three ./three
	test . ./two`
	for _, c := range []struct{ pkg, test, want string }{
		{"./one", "TestAll/subtest", "first"},
		{"./one", "TestBig", ""},
		{"./two", "TestBig", "second"},
		{"./three", "TestA", ""},
	} {
		if got := suiteOf(table, c.pkg, c.test); got != c.want {
			t.Errorf("suiteOf(%q, %q) = %q, want %q", c.pkg, c.test, got, c.want)
		}
	}
}

// A suite that covers a renamed folder would silently drop out of --changed.
func TestCoveredPathsExist(t *testing.T) {
	table, pkg, err := readTable()
	if err != nil || pkg != "./backends/testbed/long" {
		t.Fatalf("readTable returned the package %q and the error %v", pkg, err)
	}
	for line := range strings.Lines(table) {
		prefixes, ok := strings.CutPrefix(line, "\tcovers ")
		if !ok {
			continue
		}
		for prefix := range strings.FieldsSeq(prefixes) {
			if strings.HasPrefix(prefix, "**") { // part of a file's name in any folder
				continue
			}
			if found, _ := filepath.Glob(filepath.Join(root, prefix+"*")); len(found) == 0 {
				t.Errorf(".ci/suites covers %s, which does not exist", prefix)
			}
		}
	}
}

// TestScript runs .ci/suites with another table, and with a stand-in for the go command.
func TestScript(t *testing.T) {
	skip.UnlessShell(t)
	script, _, err := readTable()
	if err != nil {
		t.Fatal(err)
	}
	script = strings.Replace(script, "\nmain \"$@\"", "\ntable() { cat ../table; }\nmain \"$@\"", 1)
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(env *testscript.Env) error {
			return os.WriteFile(filepath.Join(env.WorkDir, "repo", ".ci", "suites"), []byte(script), 0o600)
		},
	})
}
