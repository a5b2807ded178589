package packages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// lay writes files, of which those that end in "/" are directories.
func lay(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFind(t *testing.T) {
	t.Parallel()
	const list = "# /// script\n# dependencies = ['idna']\n# ///\n"
	for name, c := range map[string]struct {
		files   map[string]string
		command string
		choice  string
		env     map[string]string
		want    string // what names them, or a part of the error
	}{
		"nothing":                 {nil, "python3 x.py", "", nil, ""},
		"a list":                  {map[string]string{"requirements.txt": ""}, "python3 x.py", "", nil, "requirements.txt"},
		"a lock before a list":    {map[string]string{"requirements.txt": "", "uv.lock": ""}, "./x.py", "", nil, "uv.lock"},
		"the nearest":             {map[string]string{"sub/requirements.txt": "", "uv.lock": ""}, "pytest", "", nil, "requirements.txt"},
		"of the project above":    {map[string]string{"pylock.toml": ""}, "python3.12 x.py", "", nil, "pylock.toml"},
		"another language":        {map[string]string{"requirements.txt": ""}, "Rscript x.R", "", nil, ""},
		"no language":             {map[string]string{"requirements.txt": ""}, "hostname", "", nil, ""},
		"a shell may start it":    {map[string]string{"requirements.txt": ""}, "sh -c ./run", "", nil, "requirements.txt"},
		"node":                    {map[string]string{"requirements.txt": "", "package-lock.json": ""}, "node x.js", "", nil, "package-lock.json"},
		"a script's own list":     {map[string]string{"sub/x.py": list}, "python3 x.py", "", nil, "x.py"},
		"a lock before that":      {map[string]string{"sub/x.py": list, "uv.lock": ""}, "python3 x.py", "", nil, "uv.lock"},
		"but not for uv":          {map[string]string{"sub/x.py": list, "uv.lock": ""}, "uv run x.py", "", nil, "x.py"},
		"unless it runs python":   {map[string]string{"sub/x.py": list, "uv.lock": ""}, "uv run python x.py", "", nil, "uv.lock"},
		"uv alone":                {nil, "uv run x.py", "", nil, "the command"},
		"conda's R":               {map[string]string{"c/conda-meta/a.json": "", "c/bin/Rscript": ""}, "ROOT/c/bin/Rscript x.R", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "the conda environment c"},
		"an environment":          {map[string]string{"sub/.venv/pyvenv.cfg": ""}, "python3 x.py", "", nil, ".venv"},
		"the active environment":  {map[string]string{"mine/pyvenv.cfg": ""}, "python3 x.py", "", map[string]string{"VIRTUAL_ENV": "ROOT/mine"}, "mine"},
		"none":                    {map[string]string{"requirements.txt": ""}, "python3 x.py", "none", nil, ""},
		"a named file":            {map[string]string{"sub/dev.txt": "", "uv.lock": ""}, "./any", "dev.txt", nil, "dev.txt"},
		"a named file not there":  {nil, "./any", "dev.txt", nil, "there is no such file"},
		"a named file of no kind": {map[string]string{"sub/x.yaml": ""}, "./any", "x.yaml", nil, "none of uv.lock"},
		"no conda":                {nil, "python3 x.py", "conda", nil, "conda activate"},
		"conda":                   {map[string]string{"c/conda-meta/a.json": ""}, "python3 x.py", "conda", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "the conda environment c"},
		"conda's own program":     {map[string]string{"c/conda-meta/a.json": "", "c/bin/python3": "#!/bin/sh\n"}, "ROOT/c/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "the conda environment c"},
		"another one's program":   {map[string]string{"c/conda-meta/a.json": ""}, "/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, ""},
		"conda's base":            {map[string]string{"c/conda-meta/a.json": "", "c/bin/python3": "#!/bin/sh\n"}, "ROOT/c/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c", "CONDA_DEFAULT_ENV": "base"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			lay(t, root, c.files)
			lay(t, root, map[string]string{"sub/.python-version": "3.12\n"})
			o := Options{Command: strings.Fields(strings.ReplaceAll(c.command, "ROOT", root)), Dir: filepath.Join(root, "sub"), Root: root, Choice: c.choice,
				Cache: filepath.Join(root, "cache"), Getenv: func(name string) string { return strings.ReplaceAll(c.env[name], "ROOT", root) }}
			if name == "node" {
				lay(t, root, map[string]string{"package.json": "{}"})
			}
			p, err := Find(o)
			got := ""
			if err != nil {
				got = err.Error()
			} else if p != nil {
				got = p.From()
			}
			if got != c.want && (err == nil || !strings.Contains(got, c.want)) {
				t.Errorf("%s: got %q, want %q", c.command, got, c.want)
			}
		})
	}
}
