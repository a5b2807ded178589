//go:build unix

package pythonhook_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/executor/pythonhook"
)

// killed ends without flushing, so its output shows which buffers Python has.
const killed = `import os, sys
print("a", "line")
sys.stdout.write("bar\r")
sys.stdout.write("rest")
os._exit(0)`

const (
	unbuffered   = "a line\nbar\rrest"
	lineBuffered = "a line\nbar\r"
)

const forking = `import os, sys
sys.stdout.write("once")
if os.fork():
    os.wait()`

// describing prints the properties that the module must not change.
const describing = `import sys
s = sys.stdout
print(s is sys.__stdout__, s.name, s.mode, s.encoding, s.errors, [p for p in sys.path if "hook" in p])
print(getattr(sys.modules.get("sitecustomize"), "owner", None))`

// install returns the path of Python, and the directory with the module.
func install(t *testing.T) (python, hook string) {
	t.Helper()
	found, err := exec.CommandContext(t.Context(), "python3", "-c", "import sys; print(sys.executable)").Output()
	if err != nil {
		t.Skip("needs python3:", err)
	}
	hook, err = pythonhook.Install(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(found)), hook
}

func TestOutput(t *testing.T) {
	python, hook := install(t)
	own := t.TempDir()
	if err := os.WriteFile(filepath.Join(own, "sitecustomize.py"), []byte("owner = 'user'"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		args   []string
		env    string
		toFile bool
		want   string
	}{
		"pipe":                    {args: []string{"-c", killed}, want: lineBuffered},
		"binary output to a pipe": {args: []string{"-c", `import os, sys; sys.stdout.buffer.write(b"a\n"); os._exit(0)`}, want: "a\n"},
		"stderr":                  {args: []string{"-c", "import sys; sys.stdout = sys.stderr\n" + killed}, want: lineBuffered},
		"file":                    {args: []string{"-c", killed}, toFile: true},
		"option -u":               {args: []string{"-X", "dev", "-Bu", "-c", killed}, toFile: true, want: unbuffered},
		"argument -u":             {args: []string{"-c", killed, "-u"}, want: lineBuffered},
		"option -S":               {args: []string{"-S", "-c", killed}, want: unbuffered},
		"option -I":               {args: []string{"-I", "-c", killed}},
		"the user's variable":     {args: []string{"-c", killed}, env: "PYTHONUNBUFFERED=1", toFile: true, want: unbuffered},
		"another PYTHONPATH":      {args: []string{"-c", killed}, env: "PYTHONPATH=" + own, want: unbuffered},
		"fork":                    {args: []string{"-c", forking}, toFile: true, want: "once"},
		"fork after close":        {args: []string{"-c", "import os, sys; sys.stdout.close(); os.fork() and os.wait()"}},
		"no sitecustomize":        {args: []string{"-c", describing}, toFile: true, want: "True <stdout> w ascii replace []\nNone\n"},
		"the user's sitecustomize": {
			args: []string{"-c", describing},
			env:  "PYTHONPATH=" + hook + ":" + own,
			want: "True <stdout> w ascii replace []\nuser\n",
		},
	} {
		cmd := exec.CommandContext(t.Context(), python, c.args...)
		cmd.Env = slices.Concat([]string{pythonhook.Unbuffered, "PYTHONPATH=" + hook, "PYTHONIOENCODING=ascii:replace"}, strings.Fields(c.env))
		if got := outputOf(t, cmd, c.toFile); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestFrequentOutput(t *testing.T) {
	skip.UnlessLinux(t, "the descriptors of another process")
	python, hook := install(t)

	const (
		direct = `"$0" -c "$1"; :`
		piped  = `"$0" -c "$1" | cat`
		lines  = 12_000

		binaryPrint = `print = lambda _, write=sys.stdout.buffer.write: write(bytearray(b"\n"))`
	)
	for name, c := range map[string]struct {
		script, setup string
		seconds       int // between two readings of the clock
		isBuffered    bool
	}{
		"the worker's output":         {script: direct},
		"the worker's error output":   {script: `exec >/dev/null; ("$0" -c "$1" >&2); :`},
		"inner pipe":                  {script: piped, isBuffered: true},
		"inner pipe, slow output":     {script: piped, seconds: 2},
		"the program's own setting":   {script: piped, setup: "sys.stdout.reconfigure(line_buffering=True)"},
		"binary output":               {script: piped, setup: binaryPrint, isBuffered: true},
		"slow binary output":          {script: piped, setup: binaryPrint, seconds: 2},
		"the program's own text file": {script: piped, setup: "sys.stdout = io.TextIOWrapper(sys.stdout.detach(), write_through=True)", isBuffered: true},
	} {
		program := fmt.Sprintf(`import io, itertools, os, sys, time, _zorilla_output
_zorilla_output.monotonic = itertools.count(time.monotonic() + %d, %[1]d).__next__
%s
for _ in range(%d):
    print("")
os._exit(0)`, c.seconds, c.setup, lines)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", c.script, python, program)
		cmd.Env = []string{pythonhook.Unbuffered, "PYTHONPATH=" + hook, "PATH=" + os.Getenv("PATH")}

		got := outputOf(t, cmd, false)
		if isBuffered := len(got) < lines; isBuffered != c.isBuffered || strings.Trim(got, "\n") != "" {
			t.Errorf("%s: got %d of %d lines and the text %q; want buffering: %t", name, len(got), lines, strings.Trim(got, "\n"), c.isBuffered)
		}
	}
}

// outputOf returns the text that a command writes to both streams, which are a pipe or a file. Like a worker, the command
// leads a process group.
func outputOf(t *testing.T, cmd *exec.Cmd, toFile bool) string {
	t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	file, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	var piped bytes.Buffer
	cmd.Stdout = &piped
	if toFile {
		cmd.Stdout = file
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Errorf("%v: %v", cmd, err)
	}

	written, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return piped.String() + string(written)
}
