package command_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// TestRead checks how commands are interpreted in a directory with various kinds of files.
func TestRead(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no executable permission bit")
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"sim.py": "print()", "fit.R": "1", "exec.py": "#!/usr/bin/env -S python3 -u\n", "marked.py": "\xef\xbb\xbf#!/usr/bin/python3\n", "job.sh": "echo\r\n",
		"wide.sh": "\xff\xfe#\x00!\x00/\x00s\x00h\x00\n\x00", "data.csv": "1", "sim.jar": "PK\x03\x04", "my prog": "#!/bin/sh\n", "old": "echo\n", "venv/bin/python": "", "sh": "a note",
	} {
		mode := os.FileMode(0o644)
		if name == "exec.py" || name == "my prog" || name == "old" || name == "marked.py" {
			mode = 0o755
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), mode)); err != nil {
			t.Fatal(err)
		}
	}
	shell := "bash"
	if _, err := exec.LookPath(shell); err != nil {
		shell = "sh"
	}
	for _, tt := range []struct {
		words []string
		want  string // the resulting command, with "./" before a local program; "!" if Read must fail
		flags string // r: it may read its directory, n: there is a warning
	}{
		{[]string{"python3", "sim.py", "1"}, "python3 sim.py 1", "r"},
		{[]string{"python3", "-m", "http.server"}, "python3 -m http.server", "r"},
		{[]string{"/usr/bin/python3.11", "sim.py"}, "python3.11 sim.py", "r"},
		{[]string{"venv/bin/python", "sim.py"}, "python sim.py", "r"},
		{[]string{"/nowhere/bin/julia", "x.jl"}, "julia x.jl", "r"},
		{[]string{"hostname"}, "hostname", ""},
		{[]string{"cat", "data.csv"}, "cat data.csv", "r"},
		{[]string{"solver", "-e"}, "solver -e", "r"},
		{[]string{"ls"}, "ls", "r"},
		{[]string{"/bin/echo", "a"}, "echo a", ""},
		{[]string{"hostname; nvidia-smi -L"}, "sh -c 'hostname; nvidia-smi -L'", ""},
		{[]string{"hostname; solver"}, "sh -c 'hostname; solver'", "r"},
		{[]string{"[[ -e x ]] && echo y"}, "bash -c '[[ -e x ]] && echo y'", "r"},
		{[]string{"echo $(solver)"}, "sh -c 'echo $(solver)'", "r"},
		{[]string{"$PROGRAM -x"}, "sh -c '$PROGRAM -x'", "r"},
		{[]string{"uv", "run", "sim.py"}, "uv run sim.py", "r"},
		{[]string{"sh", "-x"}, "sh -x", "r"}, // the text file named sh is not the program
		{[]string{"sim.py", "1"}, "python3 sim.py 1", "r"},
		{[]string{"./fit.R"}, "Rscript ./fit.R", "r"},
		{[]string{"job.sh", "a"}, shell + " job.sh a", "r"},
		{[]string{"bash", "job.sh"}, "bash job.sh", "r"},
		{[]string{"exec.py"}, "python3 -u exec.py", "r"},
		{[]string{"marked.py", "1"}, "python3 marked.py 1", "r"},
		{[]string{"wide.sh"}, "sh wide.sh", "r"},
		{[]string{"old", "1"}, "sh old 1", "rn"},
		{[]string{"my prog", "1"}, "./my prog 1", "r"},
		{[]string{"my prog"}, "./my prog", "r"},
		{[]string{"echo a | wc"}, "sh -c 'echo a | wc'", "r"},
		{[]string{"python3 sim.py > x"}, "sh -c 'python3 sim.py > x'", "r"},
		{[]string{"diff <(ls) data.csv"}, "bash -c 'diff <(ls) data.csv'", "r"},
		{[]string{"echo", "a | wc"}, "echo 'a | wc'", ""},
		{[]string{"java", "-Xmx1g", "-jar", "sim.jar", "7"}, "./sim.jar 7", "r"},
		{[]string{"java", "-cp", ".", "Main"}, "java -cp . Main", "r"},
		{[]string{"echo 'a"}, "!", ""},
		{[]string{"./nowhere"}, "!", ""},
		{[]string{"venv/bin"}, "!", ""},
		{[]string{"A=1", "sim.py"}, "!", ""},
		{[]string{""}, "!", ""},
	} {
		c, err := command.Read("", tt.words)
		if tt.want == "!" {
			golden.Check(t, fmt.Sprintf("%q", tt.words), err)
			continue
		}
		if err != nil {
			t.Errorf("%q: %v", tt.words, err)
			continue
		}
		got := c.App
		if !c.Site {
			got = "./" + got
		}
		got = strings.TrimSpace(got + " " + strings.TrimPrefix(command.Text(append([]string{"x"}, c.Args...)), "x"))
		got = strings.ReplaceAll(got, "  ", " ")
		flags := ""
		for _, f := range []struct {
			is   bool
			name string
		}{{c.MayReadDirectory(), "r"}, {len(c.Notes) > 0, "n"}} {
			if f.is {
				flags += f.name
			}
		}
		if got != tt.want || flags != tt.flags {
			t.Errorf("%q: got %s (%s), want %s (%s)", tt.words, got, flags, tt.want, tt.flags)
		}
	}
}

// TestReadFirstLine checks which executable scripts run as if the user had typed their interpreter.
func TestReadFirstLine(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no executable permission bit")
	dir := t.TempDir()
	for line, want := range map[string]string{
		"/usr/bin/env Rscript":                "Rscript ./sim",
		"/usr/bin/env statlang":               "statlang ./sim",
		"/usr/bin/env -S Rscript --vanilla":   "Rscript --vanilla ./sim",
		"/usr/bin/Rscript":                    "Rscript ./sim",
		"/opt/R/bin/Rscript":                  "Rscript ./sim",
		"/usr/bin/awk -f":                     "awk -f ./sim",
		"/bin/zsh":                            "zsh ./sim",
		"/usr/local/bin/bash":                 "bash ./sim",
		"/bin/sh":                             "./sim",
		"/usr/bin/env bash":                   "./sim",
		"/opt/statlang":                       "./sim",
		"/usr/bin/env ./statlang":             "./sim",
		"/usr/bin/env -S A=1 Rscript":         "./sim",
		"/usr/bin/env -S -i Rscript":          "./sim",
		"/usr/bin/env -S awk -v 'a=b c' -f":   "./sim",
		"/usr/bin/env -S perl -I${HOME}/perl": "./sim",
		"/usr/bin/env -S":                     "./sim",
		"":                                    "./sim",
	} {
		if err := os.WriteFile(filepath.Join(dir, "sim"), []byte("#!"+line+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		c, err := command.Read(dir, []string{"./sim"})
		if err != nil {
			t.Fatalf("#!%s: %v", line, err)
		}
		if got := strings.Join(append([]string{c.App}, c.Args...), " "); got != want {
			t.Errorf("#!%s: got %s, want %s", line, got, want)
		}
	}
}

// A program that uses MPI is detected from the libraries that it is linked to.
func TestLinkedToMPI(t *testing.T) {
	testbed.Require(t, "gcc", "openmpi-bin")
	t.Chdir(t.TempDir())
	cc := exec.CommandContext(t.Context(), "gcc", "-o", "sim", "-x", "c", "-", "-l:libmpi.so.40") // mpicc needs many more packages
	cc.Stdin = strings.NewReader("int MPI_Init(int *, char ***);\nint main(void){return MPI_Init(0, 0);}\n")
	if out, err := cc.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for line, want := range map[string]string{"./sim": "./sim", "nice -n 5 ./sim > log": "./sim", "ls ./sim": ""} {
		c, err := command.Read("", []string{line})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.MPIUser(); got != want {
			t.Errorf("%s: MPIUser() = %q, want %q", line, got, want)
		}
	}
}

func TestMPIInScripts(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"a.py": "import os\nfrom mpi4py import MPI\n", "may.py": "try:\n  import mpi4py\nexcept: pass\n", "job.sh": "cd x\nexec mpiexec ./sim\n"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for words, want := range map[string]string{
		"a.py": "a.py", "python3,-u,a.py": "a.py", "uv,run,a.py": "a.py", "python3,-m,mpi4py,x": "python3", "may.py": "", "wc,a.py": "",
		"srun,hostname": "srun", "env,A=b,mpirun,x": "mpirun", "cd x && srun y": "srun", "job.sh": "mpiexec", "which,mpirun": "",
	} {
		c, err := command.Read("", strings.Split(words, ","))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Starter() + c.MPIUser(); got != want {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
}
