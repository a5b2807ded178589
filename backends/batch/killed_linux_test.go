package batch_test

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// A job that is terminated while it unpacks its files removes them.
func TestCleanupOnSignalWhileUnpacking(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	f.Write(t, "hold", "")
	l := f.Open(t)
	defer l.Close()
	script := scriptWithFiles(t, f, l, 2<<20, "exec sleep 60")
	started := 0
	for n := range 12 {
		scratch := t.TempDir()
		cmd := exec.CommandContext(t.Context(), "/bin/sh")
		cmd.Stdin = bytes.NewReader(script)
		cmd.Dir = "/"
		cmd.Env = append(os.Environ(), "TMPDIR="+scratch)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		// The script creates the directory at once, and then takes some time to fill it.
		tick := time.NewTicker(time.Millisecond)
		for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); <-tick.C {
			if list, _ := os.ReadDir(scratch); len(list) > 0 {
				started++
				break
			}
		}
		tick.Stop()
		time.AfterFunc(time.Duration(n*4)*time.Millisecond, func() { cmd.Process.Signal(syscall.SIGTERM) })
		cmd.Wait()
		if left, _ := filepath.Glob(filepath.Join(scratch, "*")); len(left) > 0 {
			t.Errorf("the script was terminated after %d ms and left %q", n*4, left)
		}
	}
	if started == 0 {
		t.Error("no script made its directory")
	}
}

// A scheduler signals all processes of a job. The script must clean up whichever of its tools is running
// at that moment, even a tool that is itself cleaning up.
func TestCleanupOnSignalInEachTool(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	f.Write(t, "hold", "")
	l := f.Open(t)
	defer l.Close()
	script := scriptWithFiles(t, f, l, 1<<10, "exit 0")
	for _, tool := range []string{"mkdir", "chmod", "df", "rm", "base64", "gzip", "wc", "cut"} {
		path, err := exec.LookPath(tool)
		if err != nil {
			t.Fatal(err)
		}
		bin := t.TempDir()
		scratch := t.TempDir()
		wrapper := "#!/bin/sh\n: >\"$0.ran\"; kill -TERM 0; exec " + path + ` "$@"`
		if err := gattest.WriteProgram(filepath.Join(bin, tool), []byte(wrapper), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "/bin/sh")
		cmd.Stdin = bytes.NewReader(script)
		cmd.Dir = "/"
		cmd.Env = append(os.Environ(), "TMPDIR="+scratch, "PATH="+bin+":"+os.Getenv("PATH"))
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		out, _ := cmd.CombinedOutput()
		if _, err := os.Stat(filepath.Join(bin, tool+".ran")); err != nil {
			t.Errorf("the script did not run %s: %s", tool, out)
		}
		if left, _ := os.ReadDir(scratch); len(left) > 0 {
			t.Errorf("the script was terminated during %s and left %v: %s", tool, left, out)
		}
	}
}

// scriptWithFiles returns the script of a job that has a data file of the given size, and runs text
// as its command.
func scriptWithFiles(t *testing.T, f *batchtest.Fake, l gat.Login, size int, text string) []byte {
	t.Helper()
	data := make([]byte, size)
	rand.Read(data)
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"./tool"}, Files: []gat.JobFile{
		{Name: "data", Mode: 0o600, Data: data}, {Name: "tool", Mode: 0o700, Data: []byte("#!/bin/sh\n" + text + "\n")}}})
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile(filepath.Join(f.Dir, "jobs", string(ids[0]), "script"))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Cancel(t.Context(), ids...); err != nil {
		t.Fatal(err)
	}
	f.Remove(t, "hold")
	return script
}

// A job removes the directories of earlier jobs that were killed with SIGKILL. It does not remove the
// directory of a live job, or one that is some process's working directory.
func TestNextJobCleansUpAfterKill(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	f.Write(t, "hold", "")
	l := f.Open(t)
	defer l.Close()
	script := scriptWithFiles(t, f, l, 1<<10, "[ -z \"$STAY\" ] || exec sleep 1000")
	scratch := t.TempDir()
	start := func(env ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "/bin/sh")
		cmd.Stdin = bytes.NewReader(script)
		cmd.Dir = "/"
		cmd.Env = append(append(os.Environ(), "TMPDIR="+scratch), env...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		return cmd
	}
	dirs := func() []string {
		list, _ := filepath.Glob(filepath.Join(scratch, "gat-*"))
		return list
	}
	wait := func(what string, ok func() bool) {
		t.Helper()
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for deadline := time.Now().Add(20 * time.Second); !ok(); <-tick.C {
			if time.Now().After(deadline) {
				t.Fatalf("timed out waiting until %s; the directories are %q", what, dirs())
			}
		}
	}
	live := start("STAY=1")
	wait("a job makes its directory", func() bool {
		list := dirs()
		if len(list) != 1 {
			return false
		}
		_, err := os.Stat(filepath.Join(list[0], "tool"))
		return err == nil
	})
	kept := dirs()[0]

	dead := start("STAY=1")
	wait("a second job makes its directory", func() bool { return len(dirs()) == 2 })
	syscall.Kill(-dead.Process.Pid, syscall.SIGKILL)
	dead.Wait()
	if len(dirs()) != 2 {
		t.Fatalf("directories after the kill = %q, want 2", dirs())
	}
	run := func() {
		t.Helper()
		next := start()
		if err := next.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	run()
	if got := dirs(); len(got) != 1 || got[0] != kept {
		t.Fatalf("after the next job there are %q, want %q", got, kept)
	}

	// If the script is killed but its command survives, the directory is still in use.
	wait("the command runs in the directory", func() bool {
		list, _ := filepath.Glob("/proc/[0-9]*/cwd")
		for _, link := range list {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(link)))
			if dir, err := os.Readlink(link); err == nil && dir == kept && pid != live.Process.Pid {
				return true
			}
		}
		return false
	})
	live.Process.Kill()
	live.Wait()
	run()
	if got := dirs(); len(got) != 1 {
		t.Fatalf("a directory in use was removed; the directories are %q", got)
	}
	syscall.Kill(-live.Process.Pid, syscall.SIGKILL)
	wait("the unused directory is removed", func() bool {
		run()
		return len(dirs()) == 0
	})
}

// The command may remove the job's directory, as a pilot does. The script then leaves that path alone, because another
// user may have created it again.
func TestScriptIgnoresRecreatedDirectory(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	f.Write(t, "hold", "")
	l := f.Open(t)
	defer l.Close()

	scratch := t.TempDir()
	thesis := filepath.Join(t.TempDir(), "thesis")
	if err := os.WriteFile(thesis, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	script := scriptWithFiles(t, f, l, 1, `dir=$PWD; cd /; rm "$dir"/* && rmdir "$dir" && mkdir -m 777 "$dir" || exit
ln -s `+thesis+` "$dir/.signal"
trap 'exit 0' USR1
kill -USR1 $PPID
while sleep 0.05; do :; done`)

	cmd := exec.CommandContext(t.Context(), "/bin/sh")
	cmd.Stdin = bytes.NewReader(script)
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch)
	out, _ := cmd.CombinedOutput() // the status depends on the moment of the signal

	if text, err := os.ReadFile(thesis); string(text) != "text" {
		t.Errorf("the link's target has %q, %v; the script printed %q", text, err, out)
	}
	if links, _ := filepath.Glob(filepath.Join(scratch, "*", ".signal")); len(links) != 1 {
		t.Errorf("found the links %q, want the other user's one; the script printed %q", links, out)
	}
}

// A job script runs no program from the temporary directory, to which other users can write.
func TestScriptRunsNothingInTemporaryDirectory(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	f.Write(t, "hold", "")
	l := f.Open(t)
	defer l.Close()

	scratch := t.TempDir()
	ran := filepath.Join(t.TempDir(), "ran")
	if err := gattest.WriteProgram(filepath.Join(scratch, "rm"), []byte("#!/bin/sh\n: >"+ran+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "/bin/sh")
	cmd.Stdin = bytes.NewReader(scriptWithFiles(t, f, l, 1, "true"))
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch, "PATH=:"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	if _, err := os.Stat(ran); err == nil {
		t.Error("the script ran a program in the temporary directory")
	}
	if left, _ := filepath.Glob(filepath.Join(scratch, "gat-*")); len(left) > 0 {
		t.Errorf("directories left behind: %q", left)
	}
}
