package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/internal/engine"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

const usage = `zorilla-pilot is started by zorilla on the machines it uses.

usage: zorilla-pilot agent SESSION BOOTFILE   run as a pilot or hub; "-" reads the boot record from standard input
       zorilla-pilot attach SOCKET            connect standard input and output to an agent's socket
       zorilla-pilot network                  report whether this host supports private job networks
       zorilla-pilot version

To remove the files and processes of earlier runs, use "zorilla gc".
`

// Main runs the agent program and returns its exit status. args[0] is the program's name.
func Main(args []string) int { return mainWithPolicy(policy.Path, withoutProgram(args)) }

// programName is the name under which another program acts as the pilot.
const programName = "zorilla-pilot"

// Answers reports whether a binary with the command line args should call [Main]. That is the case for zorilla-pilot
// and for its helper commands, such as srun. The name zorilla-pilot may also be the first argument.
func Answers(args []string) bool {
	argv0 := withoutProgram(args)[0]
	return strings.TrimSuffix(filepath.Base(argv0), ".exe") == programName || commandNamed(argv0) != nil || enter.IsProgram(argv0)
}

// withoutProgram removes args[0] if the pilot's name follows it.
func withoutProgram(args []string) []string {
	if len(args) > 2 && args[1] == programName && commandNamed(args[0]) == nil {
		return args[1:]
	}
	return args
}

// commandNamed returns the main function of a command that runs inside workers, or nil.
func commandNamed(argv0 string) func([]string) int {
	switch name := filepath.Base(argv0); {
	case name == mpi.AgentName:
		return mpi.AgentMain
	case batchjob.IsCommand(name):
		return batchjob.Main
	}
	return nil
}

// mainWithPolicy is Main with the host's policy read from path. The file need not exist.
func mainWithPolicy(path string, args []string) int {
	if command := commandNamed(args[0]); command != nil {
		return command(args)
	}
	if len(args) < 2 {
		fmt.Fprint(os.Stderr, usage)
		return 2
	}

	var err error
	command := args[1]
	rest := args[2:]
	switch {
	case command == "guard":
		return process.GuardMain(rest)
	case command == enter.Subcommand:
		return enter.Main(rest)
	case command == engine.Subcommand:
		return engine.Main(rest)
	case command == vm.Subcommand:
		return vm.Main(rest)
	case command == network.Command:
		return network.Main(rest)
	case command == install.UnpackCommand && len(rest) == 4:
		return unpackMain(wire.ImageKind(rest[0]), rest[1], rest[2], rest[3])
	case command == install.NoLocksCommand && len(rest) > 0:
		err = install.NoLocksMain(rest)
	case command == "reaper" && len(rest) == 2:
		sessiondir.IgnoreSignals()
		err = sessiondir.ReaperMain(os.Stdin, rest[0], rest[1])
	case command == "agent" && len(rest) == 2:
		err = agentMain(path, args[0], rest[0], rest[1])
	case command == access.ServerSubcommand && len(rest) == 1:
		err = access.ServerMain(rest[0])
	case command == "attach" && len(rest) == 1:
		err = attach(context.Background(), rest[0], os.Stdin, os.Stdout)
	case command == "version" && len(rest) == 0:
		fmt.Println("zorilla-pilot", version())
	default:
		fmt.Fprint(os.Stderr, usage)
		return 2
	}

	if err != nil {
		boot.WriteFailure(os.Stderr, err)
		if errors.Is(err, errNoAgent) {
			return boot.ExitNoAgent
		}
		if _, ok := errors.AsType[*policy.Denial](err); ok {
			return policy.ExitDenied
		}
		if _, ok := errors.AsType[tooManyPilots](err); ok {
			return policy.ExitTooManyPilots
		}
		return 1
	}
	return 0
}

// agentMain runs an agent. The session's name, which is not secret, is an argument so that the process
// list shows which session an agent belongs to.
func agentMain(policy, self, session, bootFile string) error {
	boot, err := readBootFrom(bootFile)
	if err != nil {
		return err
	}
	if boot.Session != wire.SessionID(session) {
		return fmt.Errorf("the boot record is for session %s, not %s", boot.Session, session)
	}

	program, err := programPath(self)
	if err != nil {
		return err
	}
	if bootFile != "-" && !boot.Keep {
		if err := removeSentFiles(bootFile); err != nil {
			return err
		}
	}

	ctx := context.Background()
	p := Process{System: system.Real{}, PolicyFile: policy, Name: self, Program: program, Abort: abort}
	if boot.Guest == nil {
		return p.Run(ctx, boot)
	}
	reportToOwner(ctx, os.Stdout, func(o *owner) error { return p.runDaemon(ctx, boot, o) })
	return nil
}

// abort implements [Process.Abort]. The guard processes then kill the workers, as they do if the agent is killed.
func abort(err error) {
	boot.WriteFailure(os.Stderr, err)
	os.Exit(1)
}

// readBootFrom reads the agent's startup configuration (boot record) from standard input ("-") or from a
// file that only this user can access. It removes the file unless the record is marked Keep, for use by
// other agents.
func readBootFrom(name string) (*boot.Record, error) {
	if name == "-" {
		return readBootPipe(os.Stdin)
	}

	f, err := sessiondir.OpenOwn(name, 0o077)
	if err != nil {
		return nil, fmt.Errorf("open boot file: %w", err)
	}
	defer f.Close()
	boot, err := boot.Read(f)
	if err == nil && boot.Keep {
		return boot, nil
	}

	if rerr := os.Remove(name); rerr != nil && !errors.Is(rerr, os.ErrNotExist) {
		return nil, fmt.Errorf("remove boot file: %w", rerr)
	}
	return boot, err
}

// bootTimeout is how long an agent waits for its startup configuration on a pipe.
const bootTimeout = time.Minute

// readBootPipe reads the agent's startup configuration from a pipe within bootTimeout, and closes the
// pipe. After an error the program should exit, because a read may still be blocked.
func readBootPipe(pipe io.ReadCloser) (*boot.Record, error) {
	type result struct {
		boot *boot.Record
		err  error
	}
	read := make(chan result, 1)
	go func() {
		defer pipe.Close()
		boot, err := boot.Read(pipe)
		read <- result{boot, err}
	}()
	select {
	case r := <-read:
		return r.boot, r.err
	case <-time.After(bootTimeout):
		return nil, fmt.Errorf("read boot record: timed out after %v", bootTimeout)
	}
}

// version returns the module version from the build information, or "(devel)".
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" {
		return "(devel)"
	}
	return info.Main.Version
}
