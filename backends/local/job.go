package local

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	// markEnv is the variable by which a job's processes are found.
	markEnv = "GAT_MARK"

	// terminalEnv indicates to programs that they have inherited the environment of the user's terminal.
	terminalEnv = "GAT_TERMINAL=1"

	// inputTimeout is how long Submit waits for a job to read the part of its
	// input that does not fit into a pipe.
	inputTimeout = 100 * time.Millisecond

	// termTimeout is how long cancelled processes have to end by themselves
	// before they are killed.
	termTimeout = time.Second

	// killTimeout is the timeout for killing processes that continue to start new ones.
	killTimeout = 5 * time.Second
)

// key is a parsed job ID: PID-START-BOOT-MARK.
type key struct {
	pid   int
	start uint64 // start time of the process, in a system-specific unit
	boot  string // identifies the boot of the machine
	mark  string // random value of markEnv
}

func (k key) id() gat.JobID {
	return gat.JobID(fmt.Sprintf("%d-%d-%s-%s", k.pid, k.start, k.boot, k.mark))
}

// parse parses a job ID. It accepts only the exact form that key.id returns.
func parse(id gat.JobID) (key, bool) {
	parts := strings.Split(string(id), "-")
	if len(parts) != 4 || len(parts[3]) != len(rand.Text()) {
		return key{}, false
	}
	pid, err := strconv.Atoi(parts[0])
	if err != nil || pid <= 1 {
		return key{}, false
	}
	start, err := strconv.ParseUint(parts[1], 10, 64)
	if err != nil {
		return key{}, false
	}
	k := key{pid, start, parts[2], parts[3]}
	return k, k.id() == id
}

// alive reports whether the job's main process is running.
func (k key) alive() bool {
	start, ok := startTime(k.pid)
	return ok && start == k.start && bootID() == k.boot
}

// job is a process that this login started.
type job struct {
	done      chan struct{}
	cancelled atomic.Bool
	exit      int // valid when done is closed
}

// Submit starts spec.Count processes, each in a session of its own.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: err}
	}
	if len(spec.Files) > 0 {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: errors.New("local jobs cannot include files")}
	}
	var ids []gat.JobID
	for range max(spec.Count, 1) {
		if err := l.usable(ctx, gat.OpSubmit); err != nil {
			return ids, err
		}
		id, err := l.submit(spec)
		if err != nil {
			return ids, classify(gat.OpSubmit, err)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func (l *login) submit(spec gat.JobSpec) (gat.JobID, error) {
	k := key{mark: rand.Text(), boot: bootID()}
	argv := spec.Argv
	cmd := &exec.Cmd{
		Path:        argv[0],
		Args:        argv,
		Env:         slices.Concat(os.Environ(), spec.Env, []string{terminalEnv, markEnv + "=" + k.mark}),
		Dir:         spec.Dir,
		SysProcAttr: detached(),
	}

	if spec.Stderr != "" {
		out, err := os.OpenFile(spec.Stderr, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			return "", err
		}
		defer out.Close()
		cmd.Stdout = out
		cmd.Stderr = out
	}

	var input *os.File
	if len(spec.Stdin) > 0 {
		r, w, err := os.Pipe()
		if err != nil {
			return "", err
		}
		defer r.Close()
		cmd.Stdin = r
		input = w
	}

	if err := cmd.Start(); err != nil {
		if input != nil {
			input.Close()
		}
		return "", err
	}

	k.pid = cmd.Process.Pid
	k.start, _ = startTime(k.pid) // the process exists until cmd.Wait below reaps it

	j := &job{done: make(chan struct{})}
	id := k.id()
	l.mu.Lock()
	l.jobs[id] = j
	l.mu.Unlock()

	rest := feed(input, spec.Stdin)
	// The job outlives the login, and so does this goroutine. It ends with the job or with this program.
	go func() {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		if input != nil {
			input.Close() // interrupts a pending write of the input
		}
		j.exit = exitCode(cmd.ProcessState)
		close(j.done)
	}()

	if len(rest) > 0 {
		go func() { // ends with the job at the latest
			input.SetWriteDeadline(time.Time{})
			_, _ = input.Write(rest) // the job need not read its input
			input.Close()
		}()
	}

	return id, nil
}

// feed writes data to w and closes w. If the write times out, feed leaves w open and returns the unwritten
// data.
func feed(w *os.File, data []byte) []byte {
	if w == nil {
		return nil
	}
	// Data of the permitted size fits into a pipe, except where the system is
	// short of memory for pipes.
	w.SetWriteDeadline(time.Now().Add(inputTimeout))
	n, err := w.Write(data)
	if err != nil && os.IsTimeout(err) {
		return data[n:]
	}
	w.Close() // all was written, or the job closed its input
	return nil
}

// Status queries the operating system for the jobs' processes. It reports exit statuses only for jobs that
// this login submitted.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	if err := l.usable(ctx, gat.OpStatus); err != nil {
		return nil, err
	}
	all := make([]gat.JobStatus, len(ids))
	for i, id := range ids {
		all[i] = l.status(id)
	}
	return all, nil
}

func (l *login) status(id gat.JobID) gat.JobStatus {
	st := gat.JobStatus{ID: id, Exit: -1}
	l.mu.Lock()
	j := l.jobs[id]
	l.mu.Unlock()

	if j == nil {
		if k, ok := parse(id); ok && k.alive() {
			st.State = gat.Running
		}
		return st
	}

	select {
	case <-j.done:
		st.Exit = j.exit
		switch {
		case j.cancelled.Load() && j.exit != 0:
			st.State = gat.Cancelled
		case j.exit == 0:
			st.State = gat.Done
		default:
			st.State = gat.Failed
			st.Reason = exitText(j.exit)
		}
	default:
		st.State = gat.Running
	}
	return st
}

func exitText(code int) string {
	if code > 128 {
		return fmt.Sprintf("killed by signal %d", code-128)
	}
	return fmt.Sprintf("exited with status %d", code)
}

// Cancel asks the jobs' processes to end, and kills those that have not after
// a second, or at once when ctx ends.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.usable(ctx, gat.OpCancel); err != nil {
		return err
	}

	var keys []key
	for _, id := range ids {
		k, ok := parse(id)
		if !ok || k.boot != bootID() {
			continue // not a job of this machine's current boot
		}
		l.mu.Lock()
		if j := l.jobs[id]; j != nil {
			j.cancelled.Store(true)
		}
		l.mu.Unlock()
		keys = append(keys, k)
	}

	if len(keys) == 0 {
		return nil
	}
	if end(ctx, keys, false, termTimeout) == 0 {
		return nil
	}
	if n := end(context.WithoutCancel(ctx), keys, true, killTimeout); n > 0 {
		return &gat.Error{Class: gat.Transient, Op: gat.OpCancel, Err: fmt.Errorf("%d processes are still running after SIGKILL", n)}
	}
	return nil
}

// end signals the jobs' processes until none is left or the timeout expires, and returns the number that
// remain. It asks each process to terminate only once, but repeats kill signals.
func end(ctx context.Context, keys []key, kill bool, timeout time.Duration) int {
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()

	signalled := make(map[int]bool)
	for {
		pids := members(keys)
		if len(pids) == 0 {
			return 0
		}
		for _, pid := range pids {
			if kill || !signalled[pid] {
				signalled[pid] = true
				signal(pid, kill)
			}
		}

		select {
		case <-tick.C:
		case <-deadline.C:
			return len(members(keys))
		case <-ctx.Done():
			return len(pids)
		}
	}
}
