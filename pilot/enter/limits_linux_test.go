package enter_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

const (
	limitedVariable = "ZORILLA_TEST_LIMITED"
	limitedBytes    = 1 << 20
	limitedThreads  = 64
)

// TestLimits runs itself in a sandbox with limits, where it tries to evade them.
func TestLimits(t *testing.T) {
	if os.Getenv(limitedVariable) != "" {
		evadeLimits(t)
		return
	}
	needNamespaces(t)
	self, err := os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		t.Fatal(err)
	}
	spec := enter.Spec{
		Sandbox: wire.SandboxNamespaces,
		System:  enter.SystemMounts(),
		Mounts:  []mountns.Bind{{Path: "/test", Real: self, ReadOnly: true}},
		Limits:  enter.Limits{Memory: limitedBytes, Threads: limitedThreads},
	}
	env := []string{limitedVariable + "=1", "PATH=/usr/bin:/bin", "GOMAXPROCS=2"}
	if out, err := spec.Output(t.Context(), "/", env, "/test", "-test.run=^TestLimits$"); err != nil {
		t.Errorf("%v: %s", err, out)
	}

	// A program at idle priority is slow on a busy host, so this one is small.
	spec.Limits.Idle = true
	const raise = `chrt -o -p 0 $$; ionice -c 2 -p $$; cut -d ' ' -f 41 /proc/$$/stat; ionice -p $$`
	out, err := spec.Output(t.Context(), "/", env, "sh", "-c", raise)
	if want := fmt.Sprintf("%d\nidle\n", unix.SCHED_IDLE); err != nil || string(out) != want {
		t.Errorf("after raising its priority, an idle program has %q, %v; want %q", out, err, want)
	}
}

func evadeLimits(t *testing.T) {
	runtime.LockOSThread()
	var before, one, after unix.CPUSet
	one.Set(0)
	err := errors.Join(unix.SchedGetaffinity(0, &before), unix.SchedSetaffinity(0, &one), unix.SchedGetaffinity(0, &after))
	if err != nil || after != before {
		t.Errorf("pinning a thread: %v, and %d cores became %d; want success without an effect", err, before.Count(), after.Count())
	}
	file, err := os.Create("/tmp/allocated")
	if err != nil {
		t.Fatal(err)
	}
	_, memfdErr := unix.MemfdCreate("hidden", 0)
	_, shmErr := unix.SysvShmGet(unix.IPC_PRIVATE, 4096, 0o600)
	threadsOfHelper, _ := os.ReadDir("/proc/1/task")
	for _, thread := range threadsOfHelper {
		if _, err := os.Open("/proc/" + thread.Name() + "/mem"); err == nil {
			t.Errorf("the program could open the memory of the helper's thread %s", thread.Name())
		}
	}
	for name, err := range map[string]error{
		"raise the priority":     unix.Setpriority(unix.PRIO_PROCESS, 0, 0),
		"create a memfd":         memfdErr,
		"create a shared memory": shmErr,
		"allocate a file":        unix.Fallocate(int(file.Fd()), 0, 0, 4096),
		"overfill /tmp":          os.WriteFile("/tmp/big", make([]byte, 2*limitedBytes), 0o600),
		"overfill /dev/shm":      os.WriteFile("/dev/shm/big", make([]byte, 2*limitedBytes), 0o600),
		"lower the OOM score":    os.WriteFile("/proc/self/oom_score_adj", []byte("0"), 0),
	} {
		if err == nil {
			t.Errorf("the program could %s", name)
		}
	}
	var threads unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NPROC, &threads); err != nil || os.Getuid() == 0 || threads.Max != limitedThreads {
		return // the kernel has no such limit for root, or before Linux 5.14
	}
	if exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("for i in $(seq %d); do sleep 600 & done", 2*limitedThreads)).Run() == nil {
		t.Error("the program could exceed the limit on processes")
	}
}
