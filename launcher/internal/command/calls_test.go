//go:build unix

package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCalls(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"build/sim": "\x7fELF",
		"inner.sh":  "#!/bin/sh\n./inner.sh\nbuild/sim\n",
		"plain":     "build/sim\n",
		"tool.py":   "#!/usr/bin/python3\nbuild/sim\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The result says how the line uses build/sim, followed by the value of LD_LIBRARY_PATH.
	for line, want := range map[string]string{
		"build/sim 1":                          "starts",
		"mpirun --hostfile hosts build/sim":    "starts",
		"cd build && ./sim":                    "starts",
		`"$SLURM_SUBMIT_DIR/build/sim" 1`:      "starts",
		"true; ./inner.sh":                     "starts",
		"bash plain":                           "starts",
		"cat plain inner.sh":                   "",
		"true; ./tool.py":                      "",
		"ldd build/sim":                        "names",
		"if true; then ./inner.sh; fi":         "conditional",
		"env LD_LIBRARY_PATH=/a build/sim":     "starts /a",
		"LD_LIBRARY_PATH=/a true; build/sim":   "starts",
		"LD_LIBRARY_PATH=$(exit 1) ./inner.sh": "starts $LD_LIBRARY_PATH",

		"export LD_LIBRARY_PATH=$PWD/lib:$LD_LIBRARY_PATH; build/sim": "starts " + dir + "/lib:$LD_LIBRARY_PATH",
	} {
		c, err := Read(dir, []string{line})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, call := range c.Calls() {
			for i, word := range call.Words {
				switch {
				case call.File(word) != filepath.Join(dir, "build", "sim"):
				case call.Conditional:
					got = "conditional"
				case call.Starts(i):
					got = strings.TrimSpace("starts " + call.LibraryPath)
				default:
					got = "names"
				}
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestNeedPackages(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"plain.sh":  "#!/bin/bash\nset -e\nshow() { hostname; }\nfor i in 1 2; do show >out$i; done\n",
		"nested.sh": "#!/bin/sh\n./plain.sh; . ./plain.sh; ./nested.sh\n",
		"driver.sh": "#!/bin/sh\nif true; then ./sim; fi\n",
		"broken.sh": "#!/bin/sh\nif\n",
		"script.pl": "#!/usr/bin/perl\n",
		"test":      "\x7fELF",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	for want, lines := range map[bool][]string{
		false: {
			"hostname", "/bin/echo python3", "env", "timeout 5 sleep 1", "echo $X | sort >out", "sh -c 'nice uname -a'",
			"./plain.sh", "bash nested.sh", "eval 'date'", "trap 'echo bye' EXIT; true",
		},
		true: {
			"tool", "test", "./hostname; true", "$PROGRAM 1", "echo $(tool)", "taskset -c 0 python3 x.py", "make", "uv run hostname",
			"./driver.sh", "./broken.sh", "./script.pl", "sh missing.sh", "sh <list", `sh -c "$X"`, "source /site/setup.sh",
			"cat list | xargs env", "parallel <list", "eval $X", "trap tool EXIT; true", "awk -f x", "find . -exec tool {} +",
		},
	} {
		for _, line := range lines {
			c, err := Read(dir, []string{line})
			if err != nil {
				t.Fatal(err)
			}
			if got := c.Calls().NeedPackages(); got != want {
				t.Errorf("%s: NeedPackages() = %v, want %v; the calls are:\n%s", line, got, want, c.Calls().Text())
			}
		}
	}
}

func TestWordsAndDirs(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}

	// The result has the directory and the words of the last call. A question mark precedes a conditional call.
	for line, want := range map[string]string{
		`A=$(dirname $0); B=$A/build; $B/sim`:    ". build/sim",
		`RUN="uv run"; $RUN "$RUN"`:              ". uv|run|uv run",
		`A=1; if true; then A=2; fi; x $A`:       ". x|",
		`A=1; for A in 2; do :; done; x $A`:      ". x|",
		`A=1; x ${A:-2} ${A} $HOME/a`:            ". x||1|~/a",
		`A=1 true; x $A`:                         ". x|",
		`cd sub; x`:                              "sub x",
		`(cd sub); cd missing; x`:                ". x",
		`f() { x; }`:                             "?. x",
		`f() { x; }; cd sub; f`:                  "sub x",
		`if true; then y; fi; srun bash -ec 'x'`: ". x",
	} {
		calls := Literal(dir, []string{"sh", "-c", line}, true).Calls()
		last := calls[len(calls)-1]
		rel, _ := filepath.Rel(dir, last.Dirs[0])
		got := rel + " " + strings.Join(last.Words, "|")
		if last.Conditional {
			got = "?" + got
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// Text that runs itself does not make the analysis take exponential time.
func TestRecursiveText(t *testing.T) {
	line := `X='` + strings.Repeat(`eval "$X"; `, 20) + `'; eval "$X"`
	calls := Literal(t.TempDir(), []string{"sh", "-c", line}, true).Calls()
	if len(calls) > 2*maxCalls || !calls.NeedPackages() {
		t.Errorf("got %d calls, and NeedPackages() = %v; want at most %d, and true", len(calls), calls.NeedPackages(), 2*maxCalls)
	}
}

func TestReachableRecipes(t *testing.T) {
	const makefile = ".PHONY: all\nOUT = b\nall: a \\\n $(OUT)\na:\n\t@a\n$(OUT):\n\t-$(OUT)\nc:\n\tc\n%.o: %.c\n\to\n"
	for goal, want := range map[string]string{"": "abo", "c": "co", "a c": "aco", "x.o": "abco"} {
		lines := reachableRecipes(makefile, strings.Fields(goal))
		if got := strings.Join(slices.Sorted(slices.Values(lines)), ""); got != want {
			t.Errorf("make %s reaches the commands %s, want %s", goal, got, want)
		}
	}
}

func TestParseConda(t *testing.T) {
	for command, want := range map[string]Conda{
		"conda run -n lab --no-capture-output python -n x": {Tool: "conda", Name: "lab"},
		"srun -n 4 /opt/bin/mamba run --prefix=./e x":      {Tool: "mamba", Prefix: "./e"},
		"micromamba -r /m run --cwd d --name lab x":        {Tool: "micromamba", Name: "lab", Root: "/m"},
		"conda run x":                 {Tool: "conda"},
		"conda run -n  x":             {Tool: "conda", Unknown: true},
		"conda activate --stack lab":  {Tool: "conda", Activate: true, Name: "lab"},
		"conda activate":              {Tool: "conda", Activate: true, Name: "base"},
		"conda activate ":             {Tool: "conda", Activate: true, Unknown: true},
		"micromamba activate ~/e":     {Tool: "micromamba", Activate: true, Prefix: "~/e"},
		"source activate lab":         {Tool: "conda", Activate: true, Name: "lab"},
		". /c/bin/activate lab":       {Tool: "conda", Activate: true, Name: "lab", Root: "/c"},
		". /c/bin/activate":           {Tool: "conda", Activate: true, Prefix: "/c"},
		"conda install -n lab run":    {},
		"conda run":                   {},
		"echo conda activate lab":     {},
		". /c/etc/profile.d/conda.sh": {},
	} {
		got, ok := ParseConda(strings.Split(command, " "))
		if ok != (want != Conda{}) || (ok && got != want) {
			t.Errorf("ParseConda(%q) = %+v, %v; want %+v", command, got, ok, want)
		}
	}
}
