package software

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// condaHome creates a home directory with a conda installation and a project. The environments have no packages,
// so their programs count as changed files.
func condaHome(t *testing.T) string {
	home := t.TempDir()
	const show = "#!/bin/sh\necho \"${CONDA_PREFIX##*/}\" $WORD \"$@\"\n"
	writeFiles(t, home, map[string]string{
		"miniconda3/conda-meta/history": "", "miniconda3/condabin/conda": "#!/bin/sh\nexit 1", "miniconda3/bin/python": show,
		"miniconda3/envs/lab/conda-meta/state": `{"env_vars": {"WORD": "configured", "API_TOKEN": "s3cret"}}`,
		"miniconda3/envs/lab/bin/python":       show,
		"miniconda3/envs/lab/bin/show":         show,
		"miniconda3/envs/r/conda-meta/history": "", "miniconda3/envs/r/bin/Rscript": show,
		"venv/pyvenv.cfg": "version = 3.12", "venv/bin/python": show,
		"shared/pyvenv.cfg": "home = " + home + "/miniconda3/envs/lab/bin\ninclude-system-site-packages = true\n", "shared/bin/python": show,
		"p/requirements.txt": "", "p/.python-version": "3.12", "p/x.py": "", "p/sim": "\x7fELF", "p/run.sh": "#!/bin/sh\n./sim",
	})
	return home
}

// condaOptions returns the options for a command that is typed in the project of [condaHome]. The active
// environments are given from the outermost to the innermost.
func condaOptions(t *testing.T, home, active string, words ...string) Options {
	t.Helper()
	env := map[string]string{"HOME": home, "PATH": home + "/miniconda3/condabin:/usr/bin:/bin"}
	for name := range strings.FieldsSeq(active) {
		dir := filepath.Join(home, "miniconda3", "envs", name)
		switch name {
		case "venv", "shared":
			dir = filepath.Join(home, name)
			env["VIRTUAL_ENV"] = dir
		case "base":
			dir = filepath.Join(home, "miniconda3")
			env["CONDA_PREFIX"] = dir
		default:
			if env["CONDA_PREFIX"] != "" {
				env["CONDA_PREFIX_1"] = env["CONDA_PREFIX"]
				env["CONDA_SHLVL"] = "2"
				env["CONDA_STACKED_2"] = "true"
			}
			env["CONDA_PREFIX"] = dir
		}
		env["PATH"] = dir + "/bin:" + env["PATH"]
	}
	c, err := command.Read(home+"/p", words)
	if err != nil {
		t.Fatal(err)
	}
	return Options{
		Command: append([]string{c.App}, c.Args...),
		Calls:   c.Calls(),
		Typed:   words[0],
		Dir:     home + "/p",
		Cache:   home + "/cache",
		Sites:   []Site{{Name: "far"}},
		Getenv:  func(name string) string { return env[name] },
	}
}

func TestFindConda(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	home := condaHome(t)
	for _, c := range []struct {
		active, command string // a command in quotes is a shell line
		want            string // the conda environments of the layers; "python" for another layer
		warns           bool
	}{
		{"lab", "python x.py", "lab", false},
		{"lab", "show", "lab", false},
		{"lab", "./sim", "lab", false},
		{"lab", "./run.sh", "lab", false},
		{"lab", "'if true; then show; fi'", "lab", false},
		{"lab", "hostname", "", false},
		{"lab", "uv run python x.py", "lab python", false},
		{"", "HOME/miniconda3/envs/lab/bin/show", "lab", false},
		{"r", "python3 x.py", "r python", false},
		{"r lab", "python x.py", "r lab", false},
		{"lab venv", "python x.py", "lab python", false},
		{"lab shared", "python x.py", "lab", false},
		{"base", "python x.py", "base", false},
		{"base", "./sim", "python", false},
		{"base", "./run.sh", "python", false},
		{"base", "hostname", "", false},
		{"lab venv", "./sim", "lab python", false},
		{"", "'env HOME/miniconda3/envs/lab/bin/show'", "lab", false},
		{"base venv", "python x.py", "python", false},
		{"base", "conda run -n lab python x.py", "lab", false},
		{"lab", "conda run python x.py", "lab", false},
		{"", "'conda run -n r Rscript | mamba run -p ~/miniconda3/envs/lab show'", "lab r", false},
		{"base", "'conda activate lab; python x.py'", "lab", false},
		{"base", "'conda activate cluster; python x.py'", "python", false},
		{"", "conda run -n cluster show", "python", true},
	} {
		words := strings.Fields(strings.Replace(c.command, "HOME", home, 1))
		if c.command[0] == '\'' {
			words = []string{strings.Trim(strings.Join(words, " "), "'")}
		}
		o := condaOptions(t, home, c.active, words...)
		warned := false
		o.Warn = func(string) { warned = true }
		list, err := Find(o)
		var got []string
		for _, l := range list {
			_, name, isConda := strings.Cut(l.From, "conda environment ")
			if !isConda {
				name = "python"
			}
			got = append(got, strings.Fields(name)[0])
		}
		if strings.Join(got, " ") != c.want || warned != c.warns || err != nil {
			t.Errorf("%s with %q active: layers %q, warning %v, error %v; want %q, %v", c.command, c.active, got, warned, err, c.want, c.warns)
		}
	}
}

func TestCondaInPlace(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	home := condaHome(t)
	o := condaOptions(t, home, "", home+"/miniconda3/envs/lab/bin/show")
	o.Sites = []Site{{Name: "here", Local: true}}
	list, err := Find(o)
	if err != nil || len(list) != 1 || !list[0].InPlace() {
		t.Fatalf("Find() = %v, %v; want one layer in place", list, err)
	}
	env := install.Environ([]string{"PATH=/pilot"}, list[0].Env)
	if !slices.Contains(env, "WORD=configured") || !slices.Contains(env, "PATH="+home+"/miniconda3/envs/lab/bin:/pilot") || slices.Contains(env, "API_TOKEN=s3cret") {
		t.Errorf("workers get %q; want WORD and PATH, but not API_TOKEN", env)
	}
}

// The commands of conda work on a host that has none, and a host's own environment has priority in a script.
func TestCondaCommands(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	const ownConda = "#!/bin/sh\n[ \"$*\" = 'shell.posix activate lab' ]"
	for line, c := range map[string]struct{ conda, want string }{
		"conda run -n lab --no-capture-output show -n a":                                   {"", "env configured -n a"},
		"env micromamba run -e A=b --cwd / -p ~/miniconda3/envs/lab/ sh -c 'echo $A $PWD'": {"", "b /"},
		"mamba run --name=lab sh -c 'exit 7'; echo $? $WORD":                               {ownConda, "7"},
		"set -eu; source ~/miniconda3/etc/profile.d/conda.sh; conda activate lab; show":    {"", "env configured"},
		`eval "$(conda shell.bash hook)" && conda activate lab && show`:                    {"", "env configured"},
		"source activate lab; show; conda deactivate; command -v show || echo gone":        {"", "env configured\ngone"},
		"conda activate lab; show":                                                         {ownConda, "own"},
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			list, err := Find(condaOptions(t, condaHome(t), "", "bash", "-c", line))
			if err != nil {
				t.Fatal(err)
			}
			h := newHost(t)
			site := t.TempDir()
			if c.conda != "" {
				writeFiles(t, site, map[string]string{"bin/conda": c.conda})
			}
			h.env = []string{"HOME=" + site, "PATH=/usr/bin:/bin:" + site + "/bin"}
			place, err := h.install(list[0])
			if err != nil {
				t.Fatal(err)
			}
			if c.want == "own" {
				if entries, _ := os.ReadDir(place.Tree()); len(entries) > 0 {
					t.Errorf("a host with its own environment has installed %v", entries)
				}
				return
			}
			if got := h.run(place, site, "bash", "-c", line); got != c.want {
				t.Errorf("%s printed %q, want %q", line, got, c.want)
			}
		})
	}
}

func TestCondaChangedFiles(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	home := condaHome(t)
	lab := home + "/miniconda3/envs/lab"
	writeFiles(t, lab, map[string]string{
		"bin/where":                    "#!/bin/sh\necho " + lab + "/share " + lab + "2 $MINE $DB_PASSWORD $API_TOKEN",
		"etc/conda/activate.d/mine.sh": "export MINE=$WORD\nif true; then\n  export DB_PASSWORD='s3cret'\nfi\n",
		"etc/npmrc":                    "//example.org/:_authToken=s3cret",
		"etc/pip.conf":                 "index-url = https://me:s3cret@example.org",
		"bin/mac":                      "\xcf\xfa\xed\xfe\x0c\x00\x00\x01" + strings.Repeat("\x00", 24),
	})
	list, err := Find(condaOptions(t, home, "lab", "show"))
	if err != nil {
		t.Fatal(err)
	}
	h := newHost(t)
	place, err := h.install(list[0])
	if err != nil {
		t.Fatal(err)
	}
	if got, want := h.run(place, home+"/p", "where"), place.Tree()+"/env/share "+lab+"2 configured"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	estimate, err := list[0].Plan(t.Context(), LocalPlatform())
	if err != nil {
		t.Fatal(err)
	}
	warnings := strings.Join(estimate.Warnings, "\n")
	for _, name := range []string{"API_TOKEN", "DB_PASSWORD", "bin/mac", "etc/npmrc", "pip.conf"} {
		if !strings.Contains(warnings, name) {
			t.Errorf("no warning names %s:\n%s", name, warnings)
		}
	}
	sh(t, home, "! grep -r s3cret cache")
}

// Hosts install an environment again only if --env names one of its own variables.
func TestCondaIdentityWithEnvFlag(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	o := condaOptions(t, condaHome(t), "lab", "show")
	before, err := Find(o)
	if err != nil {
		t.Fatal(err)
	}
	for name, wantSame := range map[string]bool{"SEED": true, "WORD": false, "API_TOKEN": false} {
		o.Variables = []string{name}
		after, err := Find(o)
		if same := after.Digest() == before.Digest(); err != nil || same != wantSame {
			t.Errorf("--env %s: same layer %v, error %v; want %v", name, same, err, wantSame)
		}
	}
}
