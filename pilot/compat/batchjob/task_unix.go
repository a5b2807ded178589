//go:build unix

package batchjob

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// argumentMark is prefixed to each argument of zorilla-task. Otherwise mpirun would interpret some
// arguments, such as ":", itself.
const argumentMark = "+"

// taskArgs is the command that starts one process of a step.
func (s *step) taskArgs(argv []string) []string {
	args := []string{s.dir.command(taskCommand)}
	if s.plan != nil { // let a shell on each host expand the path of zorilla-task, which differs between hosts
		args = []string{"/bin/sh", "-c", `exec "$` + dirVariable + "/" + binName + `/$0" "$@"`, taskCommand}
	}
	for _, a := range argv {
		args = append(args, argumentMark+a)
	}
	return args
}

// runTask is the main function of zorilla-task. It runs one process of a step.
func (alloc *Allocation) runTask(argv []string) (int, error) {
	s := step{dir: alloc.dir, plan: alloc.plan, assigned: alloc.Assigned, fileName: alloc.fileName}
	if err := json.Unmarshal([]byte(os.Getenv(stepVariable)), &s); err != nil || len(argv) == 0 {
		return 1, errors.New("this internal command can be started only by srun")
	}
	for i := range argv {
		argv[i] = strings.TrimPrefix(argv[i], argumentMark)
	}

	rank := os.Getenv("SLURM_PROCID")
	if s.MPI {
		rank = cmp.Or(os.Getenv("OMPI_COMM_WORLD_RANK"), os.Getenv("PMIX_RANK"), os.Getenv("PMI_RANK"), os.Getenv("PALS_RANKID"))
	}
	process, err := strconv.Atoi(rank)
	if err != nil || process < 0 || process >= s.Processes {
		return 1, hint.Errorf(errors.New("the mpirun on this host does not pass a rank to its processes"), "use srun --mpi=none")
	}
	return s.execTask(process, argv)
}

// execTask replaces this process by the program, with the variables and files of one process of a step.
func (s *step) execTask(process int, argv []string) (int, error) {
	// SLURM_STEP_ID is not set, because it would make MPI libraries contact Slurm's daemon.
	setenv("SLURM_PROCID SLURM_LOCALID", process)
	setenv("SLURM_NTASKS SLURM_NPROCS SLURM_STEP_NUM_TASKS SLURM_TASKS_PER_NODE SLURM_STEP_TASKS_PER_NODE", s.Processes)
	setenv("SLURM_STEP_NODELIST", host())
	setenv("SLURM_STEP_NUM_NODES", 1)
	setenv("SLURM_LAUNCH_NODE_IPADDR SLURM_SRUN_COMM_HOST", "127.0.0.1")
	setenv("SLURM_TASK_PID", os.Getpid())

	local := process
	if s.Nodes != nil {
		local = s.enterNode(process)
	} else if err := s.dir.registerTask(); err != nil {
		return 2, err
	}

	setNonZero("SLURM_CPUS_PER_TASK", s.Cores)
	setNonZero("SLURM_STEP_GPUS", gpu.List(s.Devices))
	setenv("PATH", s.dir.pathWithCommands())

	devices := s.Devices
	if s.GPUs > 0 {
		devices = devices[local*s.GPUs:][:s.GPUs]
	}
	if len(devices) > 0 && len(s.assigned.Selected(os.LookupEnv)) > 0 { // the script may have hidden its GPUs
		for _, kv := range s.assigned.Select(os.LookupEnv, devices) {
			name, value, _ := strings.Cut(kv, "=")
			setenv(name, value)
		}
	}

	program, err := findProgram(argv[0])
	if err = cmp.Or(err, s.redirectTask(process)); err != nil {
		return 2, err
	}
	if !s.Label {
		return 2, fmt.Errorf("%s: %w", argv[0], syscall.Exec(program, argv, os.Environ()))
	}

	label := fmt.Sprintf("%*d: ", len(strconv.Itoa(s.Processes-1)), process)
	stdout := &labelled{to: os.Stdout, label: label}
	stderr := &labelled{to: os.Stderr, label: label}
	defer stdout.flush()
	defer stderr.flush()
	return supervise([]*exec.Cmd{{Path: program, Args: argv, Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, WaitDelay: killWait}}, false)
}

// findProgram searches the PATH and then, as srun does, the current directory.
func findProgram(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil && !strings.Contains(name, "/") {
		if here, err := exec.LookPath("./" + name); err == nil {
			return here, nil
		}
	}
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", fmt.Errorf("%s: %w", name, errors.Unwrap(err))
	}
	return path, nil
}

// redirectTask redirects this process's standard streams to the files given to srun.
func (s *step) redirectTask(process int) error {
	for fd, pattern := range []string{s.Stdin, s.Stdout, cmp.Or(s.Stderr, s.Stdout)} {
		flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
		if fd == 0 {
			flags = os.O_RDONLY
		}
		inheritsStdin := fd == 0 && (pattern == "all" || pattern == "0")
		if pattern == "" || inheritsStdin {
			continue
		}

		f, err := s.openForTask(pattern, process, flags)
		if err != nil {
			return err
		}
		if err := cmp.Or(unix.Dup2(int(f.Fd()), fd), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (s *step) openForTask(pattern string, process, flags int) (*os.File, error) {
	name := s.fileName(pattern, strconv.Itoa(s.ID), process)
	if name == "none" {
		name = os.DevNull
	}
	if flags&os.O_CREATE != 0 {
		os.MkdirAll(filepath.Dir(name), 0o777) //nolint:errcheck // OpenFile reports the error
	}
	return os.OpenFile(name, flags, 0o666)
}

// A labelled is a writer that prefixes each line with a label.
type labelled struct {
	to    *os.File
	label string
	line  []byte
}

// maxLine is the length above which an unfinished line is written.
const maxLine = 64 << 10

func (l *labelled) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		l.line = append(l.line, part...)
		if part[len(part)-1] == '\n' || len(l.line) > maxLine {
			l.flush()
		}
	}
	return len(p), nil
}

func (l *labelled) flush() {
	if len(l.line) > 0 {
		fmt.Fprintf(l.to, "%s%s\n", l.label, bytes.TrimSuffix(l.line, []byte("\n")))
		l.line = l.line[:0]
	}
}

// setNonZero is like setenv but does nothing for a zero value, which means not requested.
func setNonZero[T comparable](names string, value T) {
	var none T
	if value != none {
		setenv(names, value)
	}
}
