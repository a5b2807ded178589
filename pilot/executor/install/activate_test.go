//go:build linux

package install_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// activate installs a conda environment with the given files on a host with the variables env, and returns the
// variables for workers.
func activate(ctx context.Context, t *testing.T, files map[string]string, env ...string) ([]string, error) {
	t.Helper()
	prefix := t.TempDir()
	for name, text := range files {
		path := filepath.Join(prefix, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	place := open(t, newStore(t), "a")
	defer place.Close()
	recipe := &install.Recipe{Env: []string{"PATH=/env/bin:{PATH}"}, Activate: prefix + "/etc/conda/activate.d"}
	err := place.Install(ctx, recipe, t.TempDir(), func(ctx context.Context, argv, more []string) error {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env = install.Environ(append([]string{"PATH=" + os.Getenv("PATH")}, env...), more)
		return cmd.Run()
	})
	if err != nil {
		return nil, err
	}
	return place.Env(), nil
}

func TestActivation(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ script, host, worker, want string }{
		"constant":                 {`export A=1`, "", "A=own", "A=1"},
		"list":                     {`export A=/x${A:+:$A}`, "", "A=/own", "A=/x:/own"},
		"list without a value":     {`export A=/x${A:+:$A}`, "", "", "A=/x"},
		"list of the host":         {`export A=/x${A:+:$A}`, "A=/host", "", "A=/x"},
		"flags":                    {`export A="$A -O2"`, "A=-host", "A=-g", "A=-g -O2"},
		"default":                  {`export A=${A:-x}`, "", "", "A=x"},
		"default with a value":     {`export A=${A:-x}`, "", "A=own", "A=own"},
		"unset":                    {`unset A`, "", "A=own B=own", "B=own"},
		"false test at the end":    {`export A=1; [ -n "$B" ] && export C=1`, "", "", "A=1"},
		"marker is rejected":       {`[ -z "$A" ] || exit 1; export A=1`, "", "", "A=1"},
		"marker in another value":  {`export B=x$A A=1`, "", "", "A=1 B=x"},
		"directories for the PATH": {`PATH=/first:$PATH:/last`, "", "PATH=/own", "PATH=/first:/env/bin:/own:/last"},
	} {
		more, err := activate(t.Context(), t, map[string]string{"etc/conda/activate.d/a.sh": tt.script}, strings.Fields(tt.host)...)
		got := install.Environ(strings.Fields(tt.worker), more)
		got = slices.DeleteFunc(got, func(kv string) bool { return kv == "PATH=/env/bin:" })
		slices.Sort(got)
		if err != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, %v; want %s", name, got, err, tt.want)
		}
	}
}

// The variables of "conda env config vars" override those of packages, and scripts see both.
func TestDeclaredVariables(t *testing.T) {
	t.Parallel()
	more, err := activate(t.Context(), t, map[string]string{
		"etc/conda/env_vars.d/a.json": `{"A": "package", "B": "package"}`,
		"conda-meta/state":            `{"env_vars": {"B": "user", "D": "***unset***"}}`,
		"etc/conda/activate.d/a.sh":   `export C=$A-$B`,
	})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"PATH=/env/bin:", "A=package", "B=user", "C=package-user"}, install.Environ(nil, more)); diff != "" {
		t.Error(diff)
	}
}

func TestActivationWithoutBash(t *testing.T) {
	t.Parallel()
	bin := t.TempDir()
	for _, name := range []string{"sh", "env"} {
		path, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	more, err := activate(t.Context(), t, map[string]string{"etc/conda/activate.d/a.sh": "export A=1", "etc/conda/activate.d/b.sh": "export B=2"}, "PATH="+bin)
	if !slices.Contains(more, "A=1") || !slices.Contains(more, "B=2") {
		t.Errorf("got %q, %v", more, err)
	}
}

// The env of macOS 12 has no option -0. An exported function makes the env of this machine fail too.
func TestActivationWithOldEnv(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"bash", "/usr/bin/perl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	const oldEnv = `BASH_FUNC_command%%=() { [ "$2" != env ] && builtin command "$@"; }`
	got, err := activate(t.Context(), t, map[string]string{"etc/conda/activate.d/a.sh": "export A='one\ntwo'"}, oldEnv)
	if err != nil || !slices.Contains(got, "A=one\ntwo") {
		t.Errorf("got %q, error %v; want A with two lines", got, err)
	}
}

// The error names the script, and has its output.
func TestActivationFails(t *testing.T) {
	t.Parallel()
	for script, output := range map[string]string{
		"echo no licence >&2; return 1": "no licence",
		"set -e; false; export A=1":     "",
		"exit 0":                        "",
		"if then":                       "then",
	} {
		_, err := activate(t.Context(), t, map[string]string{"etc/conda/activate.d/bad.sh": script, "etc/conda/activate.d/good.sh": ":"})
		if err == nil || !strings.Contains(err.Error(), "bad.sh") || !strings.Contains(err.Error(), output) {
			t.Errorf("%s: got %v", script, err)
		}
	}
}
