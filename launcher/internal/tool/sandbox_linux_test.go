package tool

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/enter"
)

func TestMain(m *testing.M) {
	if enter.IsProgram(os.Args[0]) {
		os.Exit(enter.Main(os.Args[2:]))
	}
	os.Exit(m.Run())
}

// newHome returns a new home directory with an untrusted project, a private file, and a tool of the user. The tool
// runs its argument as a shell command.
func newHome(t *testing.T) string {
	home := realPath(t.TempDir())
	for name, text := range map[string]string{
		"project/list":  "own",
		"project/shell": "#!/bin/sh\n",
		"private":       "secret",
		"settings":      "index = 'https://me:secret@example.org'\napi_token: secret\n",
		"bin/shell":     "#!/bin/sh\neval \"$1\"",
	} {
		file := filepath.Join(home, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}

	t.Setenv("HOME", home)
	t.Setenv("PATH", filepath.Join(home, "bin")+":"+os.Getenv("PATH"))
	return home
}

func TestConfinedTool(t *testing.T) {
	if sandboxLevel() == "" {
		t.Skip("this machine has no sandbox")
	}
	home := newHome(t)
	t.Setenv("OTHER", "secret")
	t.Setenv("GRANTED", "granted")
	t.Setenv("UV_INDEX", "https://me:secret@example.org")
	t.Setenv("UV_INDEX_LAB_PASSWORD", "secret")
	dir := filepath.Join(home, "project")

	for _, p := range []Project{{Dir: dir}, {Dir: home, Shared: true}} {
		p.Self = true
		p.Variables = []string{"GRANTED"}
		output := t.TempDir()
		out, err := Runner{Project: &p, Scratch: t.TempDir()}.Run(t.Context(), Command{
			Program:  "shell",
			Args:     []string{`cat list ../private ../settings ~/.config/settings; env; touch new ../new "$OUTPUT/new"; true`},
			Dir:      dir,
			Env:      []string{"OUTPUT=" + output},
			Reads:    []string{filepath.Join(dir, "list")},
			Writes:   []string{output},
			Settings: map[string]string{".config/settings": filepath.Join(home, "settings")},
		})
		if err != nil {
			t.Fatal(err)
		}

		got := string(out.Stdout)
		for _, want := range []string{"ownindex = 'https://example.org'", "GRANTED=granted", "UV_INDEX=https://example.org"} {
			if !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("in %+v the tool printed %q, want %q and no secret", p, got, want)
			}
		}
		for parent, want := range map[string]bool{dir: false, home: false, output: true} {
			if _, err := os.Stat(filepath.Join(parent, "new")); (err == nil) != want {
				t.Errorf("in %+v the tool wrote to %s: %v, want %v", p, parent, err == nil, want)
			}
		}
	}
}

// Without a sandbox, only the user's own programs run, and not in the project.
func TestWithoutSandbox(t *testing.T) {
	home := newHome(t)
	dir := filepath.Join(home, "project")
	r := Runner{Project: &Project{Dir: dir}}

	if _, err := r.Run(t.Context(), Command{Program: "shell", Args: []string{"true"}, Dir: dir}); !errors.Is(err, ErrNoSandbox) {
		t.Errorf("Run() = %v, want ErrNoSandbox", err)
	}
	if got, err := r.Query(t.Context(), dir, "shell", "pwd"); got != "/" {
		t.Errorf("the query ran in %q (%v), want the root directory", got, err)
	}

	// As a text, this path is in the user's directory bin.
	if err := cmp.Or(os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700), os.Symlink("a/b", filepath.Join(dir, "link")), os.Symlink(".", filepath.Join(dir, "bin"))); err != nil {
		t.Fatal(err)
	}
	if program := dir + "/link/../../bin/shell"; (&Project{Dir: home, Shared: true}).IsUsers(program) {
		t.Errorf("%s counts as the user's program", program)
	}

	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, program := range []string{"shell", filepath.Join(dir, "shell")} {
		if _, err := r.Query(t.Context(), dir, program); err == nil {
			t.Errorf("the query ran the project's %s", program)
		}
	}
}
