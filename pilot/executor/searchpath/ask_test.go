package searchpath_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

func TestAreAllThatIsLoaded(t *testing.T) {
	top := t.TempDir()
	for _, name := range []string{"env/lib/six.py", "project/main.py", "other/six.py", "env2/six.py"} {
		path := filepath.Join(top, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	files := searchpath.Files{Installed: []string{"", filepath.Join(top, "env")}, Project: filepath.Join(top, "project")}

	for name, c := range map[string]struct {
		ecosystem inventory.Ecosystem
		path      string
		err       error
		want      bool
	}{
		"only the job's files":  {ecosystem: inventory.Python, path: "project missing env/lib", want: true},
		"other packages first":  {ecosystem: inventory.Python, path: "other env/lib"},
		"other packages last":   {ecosystem: inventory.Python, path: "env/lib env2"},
		"another interpreter":   {ecosystem: inventory.Python, path: "project"},
		"the interpreter fails": {ecosystem: inventory.Python, path: "env/lib", err: exec.ErrNotFound},
		"no query":              {ecosystem: inventory.Julia, path: "env/lib"},
		"no interpreter":        {ecosystem: inventory.Conda, path: "other", want: true},
	} {
		run := func([]string) (output string, err error) {
			for dir := range strings.FieldsSeq(c.path) {
				output += filepath.Join(top, dir) + "\n"
			}
			return output, c.err
		}
		if got := files.AreAllThatIsLoaded(inventory.List{{Ecosystem: c.ecosystem, Name: "six"}}, run); got != c.want {
			t.Errorf("%s: got %v for the path %q, want %v", name, got, c.path, c.want)
		}
	}
}
