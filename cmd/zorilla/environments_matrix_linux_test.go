package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// TestEnvironmentsMatrix crosses kinds of environment, ways to start a program, and hosts. Each script creates one
// kind of environment from the packages in $SAMPLES, and passes its program to [cmdCross]. The hosts are:
//
//	clean       has Python, Node.js and Java
//	cluttered   also has R and Julia, and older packages on every search path; see samples.sh
//	bare        has no language and no locale
func TestEnvironmentsMatrix(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	t.Parallel()
	pilot, err := buildPilot()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("testdata", "environments", "matrix")
	samples := t.TempDir()
	server := httptest.NewServer(http.FileServer(http.Dir(samples)))
	t.Cleanup(server.Close)
	env := []string{
		"SAMPLES=" + samples,
		"SAMPLES_INDEX=" + server.URL + "/simple",
		"TOOLS=" + testbed.Venv(t, "python-tools", "uv", "poetry", "pipenv"),
		"CONDA=" + testbed.Conda(t, "conda", "conda"),
		"PIXI=" + testbed.Conda(t, "pixi", "pixi"),
		"R=" + testbed.Conda(t, "r", "r-base", "r-renv", "r-jsonlite"),
		"JULIA=" + testbed.Conda(t, "julia", "julia"),
	}

	text, err := os.ReadFile(filepath.Join(dir, "samples.sh"))
	if err != nil {
		t.Fatal(err)
	}
	functions := "export " + shellquote.Join(env) + "\n" + string(text)
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", functions+`cd "$SAMPLES"; current`).CombinedOutput(); err != nil {
		t.Fatalf("create the packages: %v\n%s", err, out)
	}

	// The java command creates the directory hsperfdata on every machine.
	const common = testbed.EnlargeScratch + "install -d -o alice /tmp/hsperfdata_alice\n"
	net := testbed.OddHosts(t,
		testbed.Oddity{Name: "clean", Setup: common + "echo export LANG=C.UTF-8 >~alice/.profile"},
		testbed.Oddity{Name: "cluttered", Setup: common + functions + "clutter"},
		testbed.Oddity{Name: "bare", Setup: common})
	if err := net.Host("bare").HideLanguages(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.NoLeftovers(t) })

	hosts := []string{"clean", "cluttered", "bare"}
	p := params(t, dir)
	p.Cmds["cross"] = cmdCross
	setup := p.Setup
	p.Setup = func(e *testscript.Env) error {
		if err := setup(e); err != nil {
			return err
		}
		e.Vars = slices.Concat(e.Vars, registrySettings(), env)
		e.Setenv("ZORILLA_PILOT", pilot.Path)
		e.Setenv("LANG", "C.UTF-8")
		e.Setenv("HOSTS", strings.Join(hosts, " "))
		return addSites(e, net.Net, hosts...)
	}
	testscript.Run(t, p)
}

// A way is one way to start a program.
type way struct {
	name    string
	command []string          // a single word with a space is a shell command line
	files   map[string]string // the files that the command needs, by name
	// opaque is set if Zorilla cannot see which program starts. Only then may a run fail, and it must give a hint.
	opaque bool
}

// waysToStart returns the ways to start a program whose arguments need no quotes.
func waysToStart(program []string) []way {
	line := strings.Join(program, " ")
	const countCharacters = "printf é | wc -m\n"
	return []way{
		{name: "directly", command: program},
		{name: "wrapper", command: append([]string{"timeout", "600", "env", "A=1"}, program...)},
		{name: "sourced script", command: []string{". ./steps.sh"}, files: map[string]string{"steps.sh": line + "\n" + countCharacters}},
		{name: "nested script", command: []string{"sh", "outer.sh"}, files: map[string]string{
			"outer.sh": "set -e\nbash ./inner.sh\n" + countCharacters,
			"inner.sh": "step() { " + line + "; }\nstep\n",
		}},
		{name: "make", command: []string{"make", "-s"}, files: map[string]string{"Makefile": "all:\n\t" + line + "\n"}},
		{name: "subprocess", command: []string{"perl", "driver.pl"}, opaque: true, files: map[string]string{
			"driver.pl": "system(q(" + line + ";)) == 0 or exit($? >> 8);\n",
		}},
	}
}

// cmdCross implements "cross PROGRAM [ARG...]". It starts the program in each way, directly and on each host of $HOSTS,
// and requires the same output. A direct run must print the version 2.0.0, and has $DIRECT_PATH before its PATH.
// The standard error is that of all successful runs of Zorilla.
//
// The script's first call starts a session, so that each host installs an environment only once.
func cmdCross(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: cross PROGRAM [ARG...]")
	}
	hosts := strings.Fields(ts.Getenv("HOSTS"))
	if ts.Getenv("HAS_SESSION") == "" {
		ts.Setenv("HAS_SESSION", "1")
		up := []string{"up"}
		for _, host := range hosts {
			up = append(up, "--site", host)
		}
		ts.Check(ts.Exec("zorilla", up...))
		ts.Defer(func() { ts.Exec("zorilla", "down") }) // a failure leaves files on the hosts
	}

	var messages strings.Builder
	var failures []error
	for _, w := range waysToStart(args) {
		want := w.runDirectly(ts)
		for _, host := range hosts {
			err := ts.Exec("zorilla", slices.Concat([]string{"run", "-v", "--site", host, "-n", "1"}, w.command)...)
			got := ts.ReadFile("stdout")
			stderr := ts.ReadFile("stderr")
			restartTimeout(ts)

			cell := fmt.Sprintf("%s, %s, host %s", strings.Join(args, " "), w.name, host)
			switch {
			case err == nil && got == want:
				ts.Logf("cell %s: same", cell)
				messages.WriteString(stderr)
			case err != nil && w.opaque && hasNewHint(stderr, messages.String()):
				ts.Logf("cell %s: failed with a hint", cell)
			default:
				failures = append(failures, errors.Join(fmt.Errorf("cell %s: got %q, want %q", cell, got, want), err))
			}
		}
	}
	ts.Check(errors.Join(failures...))
	fmt.Fprint(ts.Stderr(), messages.String())
}

// hasNewHint reports whether the messages of a failed run have a hint that those of successful runs lack.
func hasNewHint(failed, successful string) bool {
	isNewHint := func(line string) bool { return strings.Contains(line, "hint: ") && !strings.Contains(successful, line) }
	return slices.ContainsFunc(strings.Split(failed, "\n"), isNewHint)
}

// runDirectly writes the files of w, and returns the output of its command on this machine.
func (w way) runDirectly(ts *testscript.TestScript) string {
	for name, text := range w.files {
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(text), 0o644))
	}
	ts.Check(ts.Exec("bash", "--norc", "-c", `PATH=${DIRECT_PATH:+$DIRECT_PATH:}$PATH; `+strings.Join(w.command, " ")))

	output := ts.ReadFile("stdout")
	if !strings.HasPrefix(output, "2.0.0") {
		ts.Fatalf("%s: the direct run printed %q, want the version 2.0.0", w.name, output)
	}
	return output
}
