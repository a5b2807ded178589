package loginenv_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

func home(t *testing.T, files map[string]string) (dir string, env []string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the start files are those of bash on Linux")
	}
	dir = t.TempDir()
	for name, text := range files {
		if err := gattest.WriteProgram(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir, []string{"HOME=" + dir, "PATH=/usr/bin:/bin", "LANG=C.UTF-8"}
}

func has(env []string, kv string) bool { return slices.Contains(env, kv) }

// Start files talk, and what they give only to people is there all the same.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	dir, base := home(t, map[string]string{
		".profile": ". ~/.bashrc\n",
		".bashrc": `case $- in *i*) ;; *) return ;; esac
printf 'Welcome!'; echo oops >&2; alias cat='echo no' env='echo no'
module() { echo "loaded $1"; }
export -f module
export PATH=$HOME/tools:$PATH ASKED=$ZORILLA_PROBE DISPLAY=:0 TWO='a
b=c'
trap 'echo bye; sleep 1000' EXIT
`,
	})
	env, err := shells(t).Environment(t.Context(), append(base, "SSH_CONNECTION=1 2 3 4", "GAT_JOB=7", "OF_SSHD=yes"))
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range []string{"ASKED=1", "TWO=a\nb=c", "LANG=C.UTF-8", "OF_SSHD=yes"} {
		if !has(env, kv) {
			t.Errorf("%q is not in %q", kv, env)
		}
	}
	text := strings.Join(env, "\n")
	if !strings.Contains(text, "BASH_FUNC_module%%=") || !strings.Contains(text, "PATH="+dir+"/tools:") {
		t.Errorf("the function module, or tools in PATH, are missing in %q", env)
	}
	for _, name := range []string{"SSH_CONNECTION", "DISPLAY", "GAT_JOB", "SHLVL", "TERM", loginenv.Variable} {
		if strings.Contains("\n"+text, "\n"+name+"=") {
			t.Errorf("%s is in the environment", name)
		}
	}
}

// shells are those of a test, which ends when they have.
func shells(t *testing.T) *loginenv.Shells {
	s := loginenv.Bash()
	t.Cleanup(s.Wait)
	return s
}

// An interactive shell that never answers is asked once more, without being told to be one. What
// it adds for people is missing then, which is told.
func TestStartFilesThatHang(t *testing.T) {
	t.Parallel()
	_, base := home(t, map[string]string{".bash_profile": "export MINE=yes\ncase $- in *i*) trap '' TERM; while :; do sleep 1000; done ;; esac\n"})
	env, err := shells(t).Environment(t.Context(), base)
	if err == nil || !strings.Contains(err.Error(), "not interactive") || !has(env, "MINE=yes") {
		t.Errorf("%q, %v; want MINE=yes, and a doubt", env, err)
	}
}

// Start files that go on in tmux or screen find themselves there.
func TestStartFilesOfTmux(t *testing.T) {
	t.Parallel()
	_, base := home(t, map[string]string{".bash_profile": "export MINE=yes\n[ -n \"$TMUX\" ] || exec tmux\n[ -n \"$STY\" ] || exec screen\n"})
	env, err := shells(t).Environment(t.Context(), base)
	if err != nil || !has(env, "MINE=yes") || has(env, "TMUX=none") || has(env, "STY=none") {
		t.Errorf("%q, %v; want MINE=yes alone", env, err)
	}
}

// Start files of csh know by the prompt that people type.
func TestPromptOfCsh(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"/bin/tcsh", "/bin/bsd-csh"} {
		if _, err := os.Stat(shell); err != nil {
			t.Logf("%s is not installed", shell)
			continue
		}
		_, base := home(t, map[string]string{".cshrc": "setenv ALWAYS yes\nif (! $?prompt) exit\nsetenv TYPED yes\n"})
		for _, interactive := range []bool{true, false} {
			env, err := loginenv.Ask(shells(t), t.Context(), shell, interactive, base)
			if err != nil || !has(env, "ALWAYS=yes") || has(env, "TYPED=yes") != interactive {
				t.Errorf("%s, interactive %v: %q, %v", shell, interactive, env, err)
			}
		}
	}
}

// Where there is no answer the environment is what it was.
func TestNoAnswer(t *testing.T) {
	t.Parallel()
	_, base := home(t, map[string]string{".bash_profile": "exit 3\n"})
	env, err := shells(t).Environment(t.Context(), append(base, "SSH_CLIENT=x"))
	if err == nil || !strings.Contains(err.Error(), "login shell") {
		t.Errorf("the error is %v", err)
	}
	slices.Sort(env)
	slices.Sort(base)
	if !slices.Equal(env, base) {
		t.Errorf("%q, want %q", env, base)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := shells(t).Environment(ctx, base); !errors.Is(err, context.Canceled) && err == nil {
		t.Errorf("without time: %v", err)
	}
}

func TestSetup(t *testing.T) {
	t.Parallel()
	dir, base := home(t, map[string]string{
		"activate": "false\nVIRTUAL_ENV=here; export VIRTUAL_ENV\n", // what fails within it is its own business
	})
	conda := filepath.Join(dir, "miniconda3", "etc", "profile.d")
	if err := os.MkdirAll(conda, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(conda, "conda.sh"), []byte("conda() { export CONDA_DEFAULT_ENV=$2; }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	base = append(base, "BASH_FUNC_module%%=() {  export LOADED=$2\n}")
	env, err := shells(t).Setup(t.Context(), base, []string{"source ~/activate", "echo noise; cat", "conda activate lab", "module load java", "if false; then", "X=1", "fi"})
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range []string{"VIRTUAL_ENV=here", "CONDA_DEFAULT_ENV=lab", "LOADED=java", "LANG=C.UTF-8"} {
		if !has(env, kv) {
			t.Errorf("%q is not in %q", kv, env)
		}
	}
	for _, c := range []struct {
		lines []string
		want  string
	}{
		{[]string{"true", "no-such-tool load java", "true"}, "line 2 of setup (no-such-tool load java) failed with status 127: no-such-tool: command not found"},
		{[]string{"echo no licence today >&2; exit 7"}, "line 1 of setup (echo no licence today >&2; exit 7) failed with status 7: no licence today"},
		{[]string{"true", "source ~/nowhere"}, "line 2 of setup (source ~/nowhere) failed with status 1: " + dir + "/nowhere: No such file or directory"},
	} {
		if _, err := shells(t).Setup(t.Context(), base, c.lines); err == nil || err.Error() != c.want {
			t.Errorf("%q: %v\nwant %s", c.lines, err, c.want)
		}
	}
	if _, err := shells(t).Setup(t.Context(), base, []string{"true", "if then"}); err == nil || !strings.Contains(err.Error(), "line 2 of setup (if then)") || !strings.Contains(err.Error(), "syntax error") {
		t.Errorf("what is not sh: %v", err)
	}
}

// A start file that is in the middle of something when its time is over can still put it in
// order: a lock that stays would hold up the user's next login.
func TestStartFilesEndInOrder(t *testing.T) {
	t.Parallel()
	dir, base := home(t, map[string]string{
		"rehash":        "#!/bin/bash\ntrap 'rm ~/lock' EXIT\n: >~/lock\n: >~/begun\nsleep 1000\n",
		".bash_profile": "~/rehash\n",
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked := loginenv.Bash()
	var asking sync.WaitGroup
	asking.Go(func() {
		if _, err := asked.Environment(ctx, base); err == nil {
			t.Error("there is an answer")
		}
	})
	until(t, "the start file has begun", func() bool { return exists(dir, "begun") })
	cancel()
	asking.Wait()
	asked.Wait()
	if _, err := os.Stat(filepath.Join(dir, "lock")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the lock is left: %v", err)
	}
}

// delicate are start files that leave a lock if any signal comes while they wait for the file go.
var delicate = map[string]string{".bash_profile": ": >~/lock; : >~/asked; until [ -e ~/go ]; do sleep 0.05; done; sleep 0.5; rm ~/lock\n"}

// Start files run to their end, also when nobody wants the answer any more.
func TestStartFilesAreNotInterrupted(t *testing.T) {
	t.Parallel()
	dir, base := home(t, delicate)
	ctx, cancel := context.WithCancel(t.Context())
	asked, given := loginenv.Bash(), make(chan struct{})
	go func() { asked.Environment(ctx, base); close(given) }()
	until(t, "the shell reads its start file", func() bool { return exists(dir, "asked") })
	cancel()
	<-given
	goOn(t, dir)
	if asked.Wait(); exists(dir, "lock") {
		t.Error("the lock is left")
	}
}

// No shell outlives a program that is killed while it asks, and only one that hangs gets a signal.
func TestKilledWhileAsking(t *testing.T) {
	const variable = "ZORILLA_TEST_HOME"
	if dir := os.Getenv(variable); dir != "" {
		loginenv.Bash().Environment(t.Context(), []string{"HOME=" + dir, "PATH=/usr/bin:/bin"})
		return
	}
	t.Parallel()
	for name, files := range map[string]map[string]string{
		"hangs":    {".bash_profile": "touch ~/asked; trap '' TERM HUP; while :; do sleep 1000; done\n"},
		"delicate": delicate,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, _ := home(t, files)
			cmd := exec.Command(os.Args[0], "-test.run=^TestKilledWhileAsking$")
			cmd.Env = append(os.Environ(), variable+"="+dir)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			until(t, "the shell reads its start file", func() bool { return exists(dir, "asked") })
			cmd.Process.Kill()
			cmd.Wait()
			goOn(t, dir)
			until(t, "no process is left", func() bool {
				all, _ := filepath.Glob("/proc/[0-9]*/environ")
				return !slices.ContainsFunc(all, func(path string) bool {
					env, _ := os.ReadFile(path)
					return strings.Contains(string(env), dir)
				})
			})
			if exists(dir, "lock") {
				t.Error("the lock is left")
			}
		})
	}
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

func goOn(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); !holds(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not so after a minute", what)
		}
	}
}
