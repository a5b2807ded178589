package loginenv_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

func makeHome(t *testing.T, files map[string]string) (dir string, env []string) {
	t.Helper()
	skip.UnlessLinux(t, "the test uses the startup files of bash on Linux")
	dir = t.TempDir()
	for name, text := range files {
		if err := gattest.WriteProgram(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir, []string{"HOME=" + dir, "PATH=/usr/bin:/bin", "LANG=C.UTF-8"}
}

func has(env []string, kv string) bool { return slices.Contains(env, kv) }

// The output of startup files is ignored, and their settings for interactive shells are included.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	dir, base := makeHome(t, map[string]string{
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
	state, err := shells(t).Environment(t.Context(), append(base, "SSH_CONNECTION=1 2 3 4", "GAT_JOB=7", "OF_SSHD=yes"))
	env := state.Env
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range []string{"ASKED=1", "TWO=a\nb=c", "LANG=C.UTF-8", "OF_SSHD=yes", "TERM=dumb"} {
		if !has(env, kv) {
			t.Errorf("%q is not in %q", kv, env)
		}
	}
	text := strings.Join(env, "\n")
	if !strings.Contains(text, "BASH_FUNC_module%%=") || !strings.Contains(text, "PATH="+dir+"/tools:") {
		t.Errorf("the function module, or tools in PATH, are missing in %q", env)
	}
	for _, name := range []string{"SSH_CONNECTION", "DISPLAY", "GAT_JOB", "SHLVL", loginenv.Variable} {
		if strings.Contains("\n"+text, "\n"+name+"=") {
			t.Errorf("%s is in the environment", name)
		}
	}
}

// shells returns Shells for one test. The test's cleanup waits until they have exited.
func shells(t *testing.T) *loginenv.Shells {
	s := loginenv.Bash()
	t.Cleanup(s.Wait)
	return s
}

// If the interactive shell exits without an answer, a non-interactive one is tried. The interactive settings are
// then missing, and the error reports that.
func TestFailingStartupFileFallsBackToNonInteractive(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, map[string]string{".bash_profile": "export MINE=yes\ncase $- in *i*) exit ;; esac\n"})
	state, err := shells(t).Environment(t.Context(), base)
	env := state.Env
	if !errors.Is(err, loginenv.ErrNotInteractive) || !has(env, "MINE=yes") {
		t.Errorf("Environment = %q, %v; want MINE=yes and ErrNotInteractive", env, err)
	}
}

func TestSlowStartupFileIsAwaited(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, map[string]string{".bash_profile": "sleep 6; export MINE=yes\n"})
	state, err := shells(t).Environment(t.Context(), base)
	if err != nil || !has(state.Env, "MINE=yes") {
		t.Errorf("Environment = %q, %v; want MINE=yes", state.Env, err)
	}
}

// A shell that has not answered in time has no fallback, because workers could then run other programs.
func TestHangingStartupFileHasNoFallback(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, map[string]string{".bash_profile": "case $- in *i*) trap '' TERM; while :; do sleep 1000; done ;; esac\n"})
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	state, err := shells(t).Environment(ctx, base)
	if !errors.Is(err, context.DeadlineExceeded) || state.Env != nil {
		t.Errorf("Environment = %q, %v; want only the context's error", state.Env, err)
	}
}

// Startup files that would start tmux or screen see variables that make them skip that step.
func TestStartupFilesDoNotStartTmux(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, map[string]string{".bash_profile": "export MINE=yes\n[ -n \"$TMUX\" ] || exec tmux\n[ -n \"$STY\" ] || exec screen\n"})
	state, err := shells(t).Environment(t.Context(), base)
	env := state.Env
	if err != nil || !has(env, "MINE=yes") || has(env, "TMUX=none") || has(env, "STY=none") {
		t.Errorf("Environment = %q, %v; want MINE=yes, without TMUX and STY", env, err)
	}
}

// If the variable _ is exported, an interactive dash sets it to the last word of the previous command. That word
// must not end the captured output.
func TestDashExportsLastWord(t *testing.T) {
	t.Parallel()
	dash, err := exec.LookPath("dash")
	if err != nil {
		t.Skip("needs dash")
	}
	_, base := makeHome(t, map[string]string{".profile": "export MINE=yes\n"})
	state, err := loginenv.Query(shells(t), t.Context(), dash, true, append(base, "_=/usr/bin/env"))
	if err != nil || !has(state.Env, "MINE=yes") || !has(state.Env, "LANG=C.UTF-8") {
		t.Errorf("got %q, %v; want MINE and LANG", state.Env, err)
	}
	if len(state.Limits) == 0 {
		t.Error("the limits, which follow the environment, are missing")
	}
}

// Startup files of csh use the prompt to detect an interactive shell.
func TestCshIsInteractive(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"/bin/tcsh", "/bin/bsd-csh"} {
		if _, err := os.Stat(shell); err != nil {
			t.Logf("%s is not installed", shell)
			continue
		}
		_, base := makeHome(t, map[string]string{".cshrc": "setenv ALWAYS yes\nif (! $?prompt) exit\nsetenv TYPED yes\n"})
		for _, interactive := range []bool{true, false} {
			state, err := loginenv.Query(shells(t), t.Context(), shell, interactive, base)
			env := state.Env
			if err != nil || !has(env, "ALWAYS=yes") || has(env, "TYPED=yes") != interactive {
				t.Errorf("%s, interactive %v: %q, %v", shell, interactive, env, err)
			}
		}
	}
}

// If the shell prints no environment, the base environment is returned.
func TestFailingShellReturnsBaseEnvironment(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, map[string]string{".bash_profile": "exit 3\n"})
	state, err := shells(t).Environment(t.Context(), append(base, "SSH_CLIENT=x"))
	env := state.Env
	if !errors.Is(err, loginenv.ErrNoEnvironment) {
		t.Errorf("got error %v, want ErrNoEnvironment", err)
	}
	slices.Sort(env)
	want := slices.Sorted(slices.Values(append(slices.Clone(base), "TERM=dumb")))
	if !slices.Equal(env, want) {
		t.Errorf("Environment = %q, want %q", env, want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := shells(t).Environment(ctx, base); !errors.Is(err, context.Canceled) && err == nil {
		t.Errorf("with a cancelled context: got %v, want an error", err)
	}
}

func TestSetup(t *testing.T) {
	t.Parallel()
	dir, base := makeHome(t, map[string]string{
		"activate": "false\nVIRTUAL_ENV=here; export VIRTUAL_ENV\n", // a failing command inside a sourced file is ignored
	})
	conda := filepath.Join(dir, "miniconda3", "etc", "profile.d")
	if err := os.MkdirAll(conda, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(conda, "conda.sh"), []byte("conda() { export CONDA_DEFAULT_ENV=$2; }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	base = append(base, "BASH_FUNC_module%%=() {  export LOADED=$2\n}")
	state, err := shells(t).Setup(t.Context(), base, []string{"source ~/activate", "echo noise; cat", "conda activate lab", "module load java", "if false; then", "X=1", "fi"})
	env := state.Env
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
		want  loginenv.SetupError
	}{
		{[]string{"true", "no-such-tool load java", "true"}, loginenv.SetupError{Number: 2, Status: 127, Stderr: "no-such-tool: command not found"}},
		{[]string{"echo no licence today >&2; exit 7"}, loginenv.SetupError{Number: 1, Status: 7, Stderr: "no licence today"}},
		{[]string{"true", "source ~/nowhere"}, loginenv.SetupError{Number: 2, Status: 1, Stderr: dir + "/nowhere: No such file or directory"}},
		{[]string{"seq 20 29", "seq 9; false"}, loginenv.SetupError{Number: 2, Status: 1, Stderr: "1; 2; 3; ...; 8; 9"}},
		{[]string{"echo noise", "f() { echo a; echo b; return 3; }", "f"}, loginenv.SetupError{Number: 3, Status: 3, Stderr: "a; b"}},
	} {
		_, err := shells(t).Setup(t.Context(), base, c.lines)
		golden.Check(t, c.lines[c.want.Number-1], err, dir, "$HOME")
		if got, ok := errors.AsType[*loginenv.SetupError](err); !ok || *got != c.want {
			t.Errorf("Setup(%q) = %v, want %+v", c.lines, err, c.want)
		}
	}
	_, err = shells(t).Setup(t.Context(), base, []string{"true", "if then"})
	if got, ok := errors.AsType[*loginenv.SetupError](err); !ok || got.Number != 2 || strings.Contains(got.Stderr, "if then") || !strings.Contains(got.Stderr, "syntax error") {
		t.Errorf("got %v, want the shell's syntax error in line 2", err)
	}
}

// Other users can read the arguments of a process, and the lines may have secrets.
func TestSetupMayChooseTerminal(t *testing.T) {
	t.Parallel()
	_, base := makeHome(t, nil)
	for line, want := range map[string]string{"true": "TERM=dumb", "export TERM=xterm": "TERM=xterm"} {
		state, err := shells(t).Setup(t.Context(), base, []string{line})
		if err != nil || !has(state.Env, want) {
			t.Errorf("%s: got %q, %v; want %s", line, state.Env, err, want)
		}
	}
}

func TestSetupIsNoArgument(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/self/cmdline"); err != nil {
		t.Skip("needs /proc")
	}
	_, base := makeHome(t, nil)

	state, err := shells(t).Setup(t.Context(), base, []string{": s3cret", `export SHOWN="$(tr '\0' ' ' </proc/$$/cmdline)"`})
	env := strings.Join(state.Env, "\n")
	if err != nil || !strings.Contains(env, "gat_mark=") || strings.Contains(env, "s3cret") {
		t.Errorf("got the environment %q, %v", env, err)
	}
}

// The login shell reports all its limits, and the setup lines report those that they change.
func TestLimits(t *testing.T) {
	t.Parallel()
	const cpu, stack = 0, 3 // the numbers of these resources on all processors
	_, base := makeHome(t, map[string]string{".profile": "ulimit -Ss 4000\n"})

	login, err := shells(t).Environment(t.Context(), base)
	if err != nil || login.Limits[stack].Soft != 4000<<10 {
		t.Errorf("the login has the limits %v, %v; want a stack of 4000 KiB", login.Limits, err)
	}

	setup, err := shells(t).Setup(t.Context(), base, []string{"ulimit -t 900"})
	if err != nil || len(setup.Limits) != 1 || setup.Limits[cpu] != (loginenv.Limit{Soft: 900, Hard: 900}) {
		t.Errorf("the setup has changed the limits %v, %v; want only 900 s of processor time", setup.Limits, err)
	}
}

// A startup file that times out can still run its cleanup code. A leftover lock would block the user's
// next login.
func TestTimedOutStartupFileCanCleanUp(t *testing.T) {
	t.Parallel()
	dir, base := makeHome(t, map[string]string{
		"rehash":        "#!/bin/bash\ntrap 'rm ~/lock' EXIT\n: >~/lock\n: >~/begun\nsleep 1000\n",
		".bash_profile": "~/rehash\n",
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sh := loginenv.Bash()
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := sh.Environment(ctx, base); err == nil {
			t.Error("Environment succeeded, want an error")
		}
	})
	waitFor(t, "the startup file to begin", func() bool { return exists(dir, "begun") })
	cancel()
	wg.Wait()
	sh.Wait()
	if _, err := os.Stat(filepath.Join(dir, "lock")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the lock file was not removed: %v", err)
	}
}

// interruptible is a startup file that waits for the file ~/go. It leaves a lock file behind if it
// receives any signal.
var interruptible = map[string]string{".bash_profile": ": >~/lock; : >~/asked; until [ -e ~/go ]; do sleep 0.05; done; sleep 0.5; rm ~/lock\n"}

// Startup files run to completion, even after the caller has cancelled its context.
func TestCancelDoesNotInterruptStartupFiles(t *testing.T) {
	t.Parallel()
	dir, base := makeHome(t, interruptible)
	ctx, cancel := context.WithCancel(t.Context())
	sh := loginenv.Bash()
	returned := make(chan struct{})
	go func() { sh.Environment(ctx, base); close(returned) }()
	waitFor(t, "the shell to read its startup file", func() bool { return exists(dir, "asked") })
	cancel()
	<-returned
	unblock(t, dir)
	if sh.Wait(); exists(dir, "lock") {
		t.Error("the lock file was not removed")
	}
}

// No shell outlives a process that is killed during Environment, once the watchdog runs. Only a shell
// that hangs receives a signal.
func TestNoShellOutlivesKilledCaller(t *testing.T) {
	const variable = "ZORILLA_TEST_HOME"
	if dir := os.Getenv(variable); dir != "" {
		loginenv.Bash().Environment(t.Context(), []string{"HOME=" + dir, "PATH=/usr/bin:/bin"})
		return
	}
	t.Parallel()
	for name, files := range map[string]map[string]string{
		"hangs":         {".bash_profile": "touch ~/asked; trap '' TERM HUP; while :; do sleep 1000; done\n"},
		"interruptible": interruptible,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, _ := makeHome(t, files)
			t.Cleanup(func() {
				for _, pid := range processesWith(dir) {
					if p, err := os.FindProcess(pid); err == nil {
						p.Kill()
					}
				}
			})

			cmd := exec.Command(os.Args[0], "-test.run=^TestNoShellOutlivesKilledCaller$")
			cmd.Env = append(os.Environ(), variable+"="+dir)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			waitFor(t, "the shell to read its startup file", func() bool { return exists(dir, "asked") })

			// The watchdog starts after the shell. Unlike the shell, it inherits the caller's environment.
			waitFor(t, "the watchdog to start", func() bool { return len(processesWith(variable+"="+dir)) > 1 })
			cmd.Process.Kill()
			cmd.Wait()

			unblock(t, dir)
			waitFor(t, "all processes to exit", func() bool { return len(processesWith(dir)) == 0 })
			if exists(dir, "lock") {
				t.Error("the lock file was not removed")
			}
		})
	}
}

// processesWith returns the IDs of the processes whose environment contains text.
func processesWith(text string) []int {
	var pids []int
	paths, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, path := range paths {
		if env, _ := os.ReadFile(path); strings.Contains(string(env), text) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			pids = append(pids, pid)
		}
	}
	return pids
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

func unblock(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); !condition(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
