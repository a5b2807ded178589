package pydist

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestParseInfoName(t *testing.T) {
	for base, want := range map[string]string{
		"Ruamel.YAML-0.18.dist-info":  "ruamel-yaml 0.18",
		"torch-2.4.0+cpu.dist-info":   "torch 2.4.0+cpu",
		"old_one-1.0-py3.11.egg-info": "old-one 1.0",
		"~umpy-2.0.dist-info":         " ", // pip leaves such names after an interrupted upgrade
		"six.py":                      " ",
	} {
		if name, version := parseInfoName(base); name+" "+version != want {
			t.Errorf("parseInfoName(%q) = %q, %q, want %q", base, name, version, want)
		}
	}
}

func TestChangesAndStrays(t *testing.T) {
	prefix := t.TempDir()
	const empty = ",sha256=47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU,0\n"
	writeFiles(t, filepath.Join(prefix, "lib", "python3.12", "site-packages"), map[string]string{
		"p-1.dist-info/RECORD":     "p/same.py" + empty + "p/changed.py" + empty + "p/removed.py" + empty,
		"p/same.py":                "",
		"p/changed.py":             "x",
		"p/added.py":               "",
		"p/__pycache__/cached.pyc": "",
		"sitecustomize.py":         "",
		"_virtualenv.pth":          "",
	})
	env, err := Open(prefix)
	if err != nil {
		t.Fatal(err)
	}
	changed, removed, err := env.Named("P").Changes()
	if err != nil || !slices.Equal(changed, []string{"p/changed.py"}) || !slices.Equal(removed, []string{"p/removed.py"}) {
		t.Errorf("Changes() = %q, %q, %v", changed, removed, err)
	}
	strays, err := env.Strays()
	if err != nil || !slices.Equal(strays, []string{"p/added.py", "sitecustomize.py"}) {
		t.Errorf("Strays() = %q, %v", strays, err)
	}
}

func TestAdditions(t *testing.T) {
	prefix := t.TempDir()
	want := []string{"bin/python-tool", "bin/tool", "include/own.h", "lib/libown.so", "nltk_data/words"}
	files := map[string]string{"lib/python3.12/site-packages/p-1.dist-info/RECORD": "../../../bin/listed,,\n"}
	for _, name := range slices.Concat(want, strings.Fields(`bin/listed bin/python bin/python3.12 bin/activate bin/Activate.ps1
		bin/activate_this.py bin/deactivate.bat bin/postactivate pyvenv.cfg .gitignore .env pip.conf src/clone/setup.py`)) {
		files[name] = ""
	}
	writeFiles(t, prefix, files)
	env, err := Open(prefix)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := env.Additions(); err != nil || !slices.Equal(got, want) {
		t.Errorf("Additions() = %q, %v, want %q", got, err, want)
	}
}

func TestRelocate(t *testing.T) {
	skip.UnlessUnix(t, "the loaders have Unix paths")
	project := t.TempDir()
	const moved = `__import__('os').path.normpath(__import__('os').environ.get('ZORILLA_SCRATCH', '/nonexistent') + "/src")`
	for _, c := range []struct{ name, text, want string }{
		{"a.pth", "PROJECT/src\n/elsewhere\n", "import sys; sys.path.append(MOVED)\n/elsewhere\n"},
		{"a.pth", "import a; a.install('PROJECT/src')", "import a; a.install(MOVED)"},
		{"finder.py", `MAPPING = {'a': "PROJECT/src", 'b': 'PROJECT2/src'}`, `MAPPING = {'a': MOVED, 'b': 'PROJECT2/src'}`},
	} {
		fill := strings.NewReplacer("PROJECT", project, "MOVED", moved).Replace
		if got := Relocate(c.name, fill(c.text), project); got != fill(c.want) {
			t.Errorf("Relocate(%q) = %q, want %q", c.text, got, fill(c.want))
		}
	}
}

func TestSameVersion(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"2.1", "2.1.0+cpu", true},
		{"2022.07", "2022.7.0", true},
		{"1.10", "1.1", false},
		{"1.0.1", "1.1", false},
		{"2.0", "2.0rc1", false},
	} {
		if got := SameVersion(c.a, c.b); got != c.want {
			t.Errorf("SameVersion(%q, %q) = %t, want %t", c.a, c.b, got, c.want)
		}
	}
}
