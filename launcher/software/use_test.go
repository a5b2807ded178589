package software

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// scriptForms are ways to start a line. The file inner.sh and the makefile contain the line.
var scriptForms = []string{
	"LINE",
	"if true; then LINE; fi",
	"f() { LINE; }; f",
	"source inner.sh",
	"bash inner.sh",
	"taskset -c 0 ./inner.sh",
	`HERE=$(dirname "$0"); "$HERE/inner.sh"`,
	"srun bash -c QUOTED",
	"make",
}

// findInForm calls [Find] for a job script that starts a line in the given form.
func findInForm(t *testing.T, active string, files map[string]string, form, line string) (_ List, warnings []string, _ error) {
	t.Helper()
	home := condaHome(t)
	writeFiles(t, home+"/p", files)
	writeFiles(t, home+"/p", map[string]string{
		"job.sh":   "#!/bin/bash\n" + strings.NewReplacer("LINE", line, "QUOTED", shellquote.Word(line)).Replace(form),
		"inner.sh": "#!/bin/bash\n" + line,
		"Makefile": "all:\n\t" + line + "\nother:\n\tconda run -n r Rscript\n",
	})

	o := condaOptions(t, home, active, "./job.sh")
	o.Warn = func(text string) { warnings = append(warnings, strings.ReplaceAll(text, home, "HOME")) }
	list, err := Find(o)
	return list, warnings, err
}

// The choice of an environment does not depend on the form of the script that selects it.
func TestToolsInScriptForms(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	const project = "[project]\nname = 'p'\nversion = '1'\n"
	for _, c := range []struct {
		active, line string
		files        map[string]string
		want         []string // for each layer, a word of its label
	}{
		{"", "conda run -n lab python x.py", nil, []string{"lab"}},
		{"", "conda activate lab; python x.py", nil, []string{"lab"}},
		{"", ". other/bin/activate; ./sim", map[string]string{"other/pyvenv.cfg": "version = 3.12"}, []string{"other"}},
		{"", "uv run --frozen --no-sync --project sub x.py", map[string]string{"sub/pyproject.toml": project, "sub/uv.lock": ""}, []string{"uv.lock"}},
		{"", "pixi run --frozen -e gpu go", map[string]string{"pixi.toml": testWorkspace, "pixi.lock": testPixiLock}, []string{"gpu", "pixi"}},
		{"", "./sim", map[string]string{"node_modules/a/index.js": ""}, []string{"node_modules", "requirements.txt"}},
		{"venv", "./sim", nil, []string{"venv"}},
		{"lab", "./sim", nil, []string{"lab"}},
	} {
		for i, form := range scriptForms {
			t.Run(fmt.Sprint(c.want[0], i), func(t *testing.T) {
				t.Parallel()
				list, _, err := findInForm(t, c.active, c.files, form, c.line)
				hasWord := func(l *Layer, word string) bool { return strings.Contains(l.From, word) }
				if err != nil || !slices.EqualFunc(list, c.want, hasWord) {
					t.Errorf("%s with %s: got %v, %v; want layers from %q", form, c.line, list, err, c.want)
				}
			})
		}
	}
}

// Workers get one environment for all calls of uv, so a second project must not go unnoticed.
func TestTwoUVProjects(t *testing.T) {
	t.Parallel()
	const project = "[project]\nname = 'p'\nversion = '1'\n"
	files := map[string]string{"old/pyproject.toml": project, "new/pyproject.toml": project}

	for _, form := range scriptForms {
		_, warnings, err := findInForm(t, "", files, form, "uv run --no-sync --project old x.py; (cd new && uv run x.py)")
		if report := fmt.Sprint(warnings, err); !strings.Contains(filepath.ToSlash(report), "/p/new") {
			t.Errorf("%s: no message names the second project: %s", form, report)
		}
	}

	_, _, err := findInForm(t, "", files, "LINE", "uv run --project {v} x.py")
	golden.Check(t, "", err)
}

// A command that runs only on this machine, and shows no use of the project's packages, installs none.
func TestListIsNotInstalledForLocalProgram(t *testing.T) {
	t.Parallel()
	home := condaHome(t)
	for program, want := range map[string]int{"./sim": 0, "./run.sh": 0, "missing": 1, "python3": 1} {
		o := condaOptions(t, home, "", program)
		o.Sites = []Site{{Name: "here", Local: true}}
		if list, err := Find(o); err != nil || len(list) != want {
			t.Errorf("%s: got %v, %v; want %d layers", program, list, err, want)
		}
	}
}

func TestUnsentBaseIsNamed(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	home := condaHome(t)
	for program, want := range map[string]int{"./sim": 1, "hostname": 0, "python": 0} {
		o := condaOptions(t, home, "base", program)
		remarks := 0
		o.Remark = func(string) { remarks++ }
		if _, err := Find(o); err != nil || remarks != want {
			t.Errorf("%s: got %d remarks and the error %v, want %d", program, remarks, err, want)
		}
	}
}

// The activate script of uv exports SCRIPT_PATH, which is no change by the user.
func TestChangedActivateScript(t *testing.T) {
	skip.UnlessUnix(t, "the environment has the layout of Unix")
	t.Parallel()
	files := map[string]string{"other/pyvenv.cfg": "version = 3.12", "other/bin/activate": "export SCRIPT_PATH=a\nexport MY_DATA=b\n"}

	_, warnings, err := findInForm(t, "", files, "LINE", ". other/bin/activate; ./sim")
	if text := fmt.Sprint(warnings); !strings.Contains(text, "MY_DATA") || strings.Contains(text, "SCRIPT_PATH") {
		t.Errorf("got the warnings %q and the error %v, want a warning about MY_DATA only", warnings, err)
	}
}
