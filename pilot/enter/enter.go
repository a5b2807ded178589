// Package enter starts a program inside a worker's namespaces, mounts and system call filters.
//
// These are inherited, but a process can only apply them to itself. So the pilot executes its own
// binary as a helper, which applies one [Spec] and then executes the program. The order is fixed:
//
//  1. Join the namespaces of the job's network.
//  2. Create a user and a mount namespace.
//  3. Make the bind mounts, and drop the capability that they needed.
//  4. Install the seccomp filter of the job's network.
//  5. Lower the CPU priority if requested, and execute the program.
//
// Namespaces come first because mounts need their capabilities. Filters come last because they
// cannot be removed and would also apply to the helper's own work. A step that the Spec does not
// ask for is skipped, and an empty Spec needs no helper at all.
//
// The executor passes every worker, task and command server through [Spec.Command]. Their
// descendants inherit the result: a job script and its srun steps, the ranks that mpirun starts
// on other hosts, and the commands of "zorilla shell".
//
// Linux does not let a process with several threads change its user namespace, and every Go
// program has several. Therefore nsenter(1) performs step 1. For step 2 the helper continues in a
// child process, while the parent only forwards signals and the exit status.
package enter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A Spec describes the namespaces, mounts, system call filter and CPU priority with which a program
// starts. The zero Spec changes none of them.
type Spec struct {
	// Namespaces are the existing namespaces to join, or nil.
	Namespaces *Namespaces
	// Binds are mounted in this order, in a new mount namespace. The program keeps its user ID.
	// Setuid programs do not work there.
	Binds []mountns.Bind
	// NetworkFilter is the path of the socket to which the helper passes the seccomp filter of a job's
	// private network, for the pilot to serve. Empty means no filter.
	NetworkFilter string
	// Shielded must be set if the helper starts with SIGUSR1 and SIGUSR2 ignored. The Go runtime
	// replaces that setting, so the helper has to restore it for the program.
	Shielded bool
	// LowPriority gives the program the highest nice value.
	LowPriority bool
}

// Namespaces names the user, network and UTS namespaces of a running process.
type Namespaces struct {
	Proc    string // the directory of the process in /proc
	NSEnter string // the path of nsenter(1)
}

// Subcommand is the first argument with which the pilot's binary must call [Main].
const Subcommand = "enter"

// The command-line options of the helper process; see [Main].
const (
	optionBind        = "--bind"
	optionFilter      = "--network-filter"
	optionShielded    = "--shielded"
	optionLowPriority = "--low-priority"
	optionCloned      = "--cloned" // the helper is the child process that runs in the new user and mount namespaces
)

// Empty reports whether s changes nothing, so that a program can start without the helper process.
func (s Spec) Empty() bool { return s.Namespaces == nil && len(s.options()) == 0 }

// options returns the command-line options for the helper process. They encode all of s except Namespaces,
// which nsenter(1) joins.
func (s Spec) options() []string {
	var options []string
	for _, b := range s.Binds {
		options = append(options, optionBind, b.Path, b.Real)
	}
	if s.NetworkFilter != "" {
		options = append(options, optionFilter, s.NetworkFilter)
	}
	if s.LowPriority {
		options = append(options, optionLowPriority)
	}
	if s.Shielded && len(options) > 0 {
		options = append(options, optionShielded)
	}
	return options
}

// Command returns a command line that applies s and then runs argv. It returns argv itself if s is empty.
// The command must be started by this process, or by a descendant to which no Spec has been applied.
func (s Spec) Command(argv []string) []string {
	if options := s.options(); len(options) > 0 {
		argv = slices.Concat([]string{s.Program(), Subcommand}, options, []string{"--"}, argv)
	}
	if n := s.Namespaces; n != nil {
		dir := n.Proc + "/ns/"
		nsenter := []string{n.NSEnter, "--user=" + dir + "user", "--net=" + dir + "net", "--uts=" + dir + "uts", "--preserve-credentials", "--no-fork", "--"}
		argv = append(nsenter, argv...)
	}
	return argv
}

// Program returns a path of this binary that is valid in s.Namespaces, even if the binary's file has been
// removed. The path is not valid in the new user and mount namespaces that are created for s.Binds.
func (s Spec) Program() string {
	if s.Namespaces != nil {
		return s.Namespaces.Proc + "/exe"
	}
	return "/proc/" + strconv.Itoa(os.Getpid()) + "/exe"
}

// IsProgram reports whether argv0 has the form of a path that [Spec.Program] returns.
func IsProgram(argv0 string) bool {
	pid, ok := strings.CutPrefix(argv0, "/proc/")
	_, err := strconv.Atoi(strings.TrimSuffix(pid, "/exe"))
	return ok && err == nil
}

// Try applies s, runs argv and waits for it to exit. Use it to find out whether this host permits the
// namespaces, mounts and filter of s. If the command fails, the error contains the command's output.
func (s Spec) Try(ctx context.Context, argv ...string) error {
	if !supported {
		return errUnsupported
	}
	argv = s.Command(argv)
	output, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil && len(output) > 0 {
		return errors.New(string(bytes.TrimSpace(bytes.TrimPrefix(output, []byte(ErrorPrefix)))))
	}
	return err
}

// CheckBinds returns an error if this host does not permit a mount namespace with the binds.
func CheckBinds(ctx context.Context, binds ...mountns.Bind) error {
	return Spec{Binds: binds}.Try(ctx, "/bin/sh", "-c", ":")
}

var errUnsupported = errors.New("namespaces and system call filters require Linux")

// ErrorPrefix begins the helper's error messages. [Spec.Try] removes it.
const ErrorPrefix = "zorilla-pilot: "

// exitFailed is the helper's exit status if the program could not be started.
const exitFailed = 127

// Main is the entry point of the helper process, which applies a [Spec] and then executes a program. Args
// are the arguments after [Subcommand]. Main returns an exit status, unless it replaces this process by
// the program.
func Main(args []string) int {
	status, err := run(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, ErrorPrefix+err.Error())
		return exitFailed
	}
	return status
}

// A request is the parsed command line of the helper.
type request struct {
	spec   Spec
	cloned bool
	argv   []string
}

func parse(args []string) (request, error) {
	var r request
	for len(args) > 1 {
		switch option := args[0]; {
		case option == "--":
			r.argv = args[1:]
			return r, nil
		case option == optionBind && len(args) > 2:
			r.spec.Binds = append(r.spec.Binds, mountns.Bind{Path: args[1], Real: args[2]})
			args = args[3:]
		case option == optionFilter:
			r.spec.NetworkFilter = args[1]
			args = args[2:]
		case option == optionShielded:
			r.spec.Shielded = true
			args = args[1:]
		case option == optionLowPriority:
			r.spec.LowPriority = true
			args = args[1:]
		case option == optionCloned:
			r.cloned = true
			args = args[1:]
		default:
			return r, fmt.Errorf("unknown option %q", option)
		}
	}
	return r, errors.New("no program given")
}
