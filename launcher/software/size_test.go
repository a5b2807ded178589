package software

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRoughSize(t *testing.T) {
	t.Parallel()
	const threshold = 256 << 20
	for name, c := range map[string]struct {
		files   map[string]string
		command string
		huge    string // a file that is extended to the threshold
		isLarge bool
	}{
		"short list":            {files: map[string]string{"requirements.txt": "numpy\n# not torch\ntorchless\n"}},
		"list with a giant":     {files: map[string]string{"requirements.txt": "numpy\ntorch==2.5\n"}, isLarge: true},
		"giant in another list": {files: map[string]string{"requirements.txt": "-r more.txt\n", "more.txt": "jax[cuda12]\n"}, isLarge: true},
		"long lock file":        {files: map[string]string{"uv.lock": strings.Repeat("[[package]]\nname = \"a\"\n", 100)}, isLarge: true},
		"giant in the command":  {command: "uv run --with torch x.py", isLarge: true},
		"small environment":     {files: map[string]string{".venv/pyvenv.cfg": ""}},
		"large environment":     {files: map[string]string{".venv/pyvenv.cfg": "", ".venv/lib/a.so": ""}, huge: ".venv/lib/a.so", isLarge: true},
		"large node_modules":    {files: map[string]string{"node_modules/a/a.js": ""}, command: "node x.js", huge: "node_modules/a/a.js", isLarge: true},
		"any conda environment": {files: map[string]string{"environment.yml": "dependencies:\n  - python\n"}, isLarge: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			writeFiles(t, root, c.files)
			writeFiles(t, root, map[string]string{".python-version": "3.12\n"})
			if c.huge != "" {
				err := os.Truncate(filepath.Join(root, c.huge), threshold)
				if err != nil {
					t.Fatal(err)
				}
			}

			list, err := Find(Options{
				Command: strings.Fields(cmp.Or(c.command, "python3 x.py")),
				Dir:     root,
				Root:    root,
				Cache:   filepath.Join(root, "cache"),
				Getenv:  func(string) string { return "" },
			})
			if err != nil || len(list) == 0 {
				t.Fatalf("got the layers %v and the error %v", list, err)
			}
			got := list.RoughSize("das")
			if (got >= threshold) != c.isLarge {
				t.Errorf("got %d bytes for %v, want large = %v", got, list, c.isLarge)
			}
		})
	}
}
