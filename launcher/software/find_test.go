package software

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// writeFiles writes files below root, creating their directories. The keys are slash-separated paths.
func writeFiles(t *testing.T, root string, files map[string]string) {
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
		want    string // the base name of the source, or "!" if Find must fail
	}{
		"nothing":                               {nil, "python3 x.py", "", nil, ""},
		"requirements file":                     {map[string]string{"requirements.txt": ""}, "python3 x.py", "", nil, "requirements.txt"},
		"lock file wins over requirements":      {map[string]string{"requirements.txt": "", "uv.lock": ""}, "./x.py", "", nil, "uv.lock"},
		"nearest file wins":                     {map[string]string{"sub/requirements.txt": "", "uv.lock": ""}, "pytest", "", nil, "requirements.txt"},
		"file in a parent directory":            {map[string]string{"pylock.toml": ""}, "python3.12 x.py", "", nil, "pylock.toml"},
		"another language":                      {map[string]string{"requirements.txt": ""}, "Rscript x.R", "", nil, "requirements.txt"},
		"no language":                           {map[string]string{"requirements.txt": ""}, "hostname", "", nil, ""},
		"shell command":                         {map[string]string{"requirements.txt": ""}, "sh -c ./run", "", nil, "requirements.txt"},
		"installed node packages":               {map[string]string{"node_modules/a/index.js": "", "yarn.lock": ""}, "node x.js", "", nil, "node_modules"},
		"lock file of Poetry":                   {map[string]string{"poetry.lock": "", "requirements.txt": ""}, "python3 x.py", "", nil, "poetry.lock"},
		"inline script metadata":                {map[string]string{"sub/x.py": list}, "python3 x.py", "", nil, "x.py"},
		"lock file wins over inline metadata":   {map[string]string{"sub/x.py": list, "uv.lock": ""}, "python3 x.py", "", nil, "uv.lock"},
		"uv run prefers inline metadata":        {map[string]string{"sub/x.py": list, "uv.lock": ""}, "uv run x.py", "", nil, "x.py"},
		"uv run python ignores inline metadata": {map[string]string{"sub/x.py": list, "uv.lock": ""}, "uv run python x.py", "", nil, "uv.lock"},
		"uv run without a project":              {nil, "uv run x.py", "", nil, "command"},
		"conda's R":                             {map[string]string{"c/conda-meta/a.json": "", "c/bin/Rscript": ""}, "ROOT/c/bin/Rscript x.R", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "c"},
		"virtual environment in .venv":          {map[string]string{"sub/.venv/pyvenv.cfg": ""}, "python3 x.py", "", nil, ".venv"},
		"active virtual environment":            {map[string]string{"mine/pyvenv.cfg": ""}, "python3 x.py", "", map[string]string{"VIRTUAL_ENV": "ROOT/mine"}, "mine"},
		"none":                                  {map[string]string{"requirements.txt": ""}, "python3 x.py", "none", nil, ""},
		"explicit file":                         {map[string]string{"sub/dev.txt": "", "uv.lock": ""}, "./any", "dev.txt", nil, "dev.txt"},
		"explicit file is missing":              {nil, "./any", "dev.txt", nil, "!"},
		"explicit file of unknown type":         {map[string]string{"sub/x.cfg": ""}, "./any", "x.cfg", nil, "!"},
		"conda is not active":                   {nil, "python3 x.py", "conda", nil, "!"},
		"conda":                                 {map[string]string{"c/conda-meta/a.json": ""}, "python3 x.py", "conda", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "c"},
		"program from conda":                    {map[string]string{"c/conda-meta/a.json": "", "c/bin/python3": "#!/bin/sh\n"}, "ROOT/c/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, "c"},
		"program from outside conda":            {map[string]string{"c/conda-meta/a.json": ""}, "/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c"}, ""},
		"conda base environment":                {map[string]string{"c/conda-meta/a.json": "", "c/bin/python3": "#!/bin/sh\n"}, "ROOT/c/bin/python3 x.py", "", map[string]string{"CONDA_PREFIX": "ROOT/c", "CONDA_DEFAULT_ENV": "base"}, "c"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			writeFiles(t, root, c.files)
			writeFiles(t, root, map[string]string{"sub/.python-version": "3.12\n"})
			o := Options{Command: strings.Fields(strings.ReplaceAll(c.command, "ROOT", root)), Dir: filepath.Join(root, "sub"), Root: root, Choice: c.choice,
				Cache: filepath.Join(root, "cache"), Getenv: func(name string) string { return strings.ReplaceAll(c.env[name], "ROOT", root) }}
			p, err := Find(o)
			if c.want == "!" {
				golden.Check(t, "", err)
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			if p != nil {
				got = p[0].From
				got = got[strings.LastIndex(got, " ")+1:]
			}
			if got != c.want {
				t.Errorf("%s: got %q, want %q", c.command, got, c.want)
			}
		})
	}
}
