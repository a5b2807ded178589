package mpi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// AgentMain implements "zorilla-rsh [OPTION...] HOST WORD...". As with ssh, a shell on the host interprets
// the words. With --exec, the words are a program and its arguments. AgentMain returns the command's exit
// status, or 255 on an error of its own.
func AgentMain(args []string) int {
	status, err := runAgent(args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", AgentName, err)
		return 255
	}
	return status
}

func runAgent(args []string) (int, error) {
	host, argv, direct := readArguments(args)
	if len(argv) == 0 {
		return 0, errors.New("missing arguments: want HOST COMMAND")
	}

	p, err := Load()
	if err != nil {
		return 0, err
	}
	i := p.find(host)
	if i < 0 {
		return 0, hint.Errorf(fmt.Errorf("the job has no worker on %s", host), "remove the list of hosts from the command")
	}

	if !direct {
		line := replacePrefix(strings.Join(argv, " "), p.Workers[0].MPI.Prefix, p.Workers[i].MPI.Prefix)
		argv = []string{"/bin/sh", "-c", line}
		if strings.Contains(line, "set path = (") { // Open MPI generates csh syntax if that is the user's login shell
			argv = []string{"csh", "-f", "-c", line}
		}
	}

	if i == 0 {
		path, err := exec.LookPath(argv[0])
		if err != nil {
			return 0, err
		}
		return 0, syscall.Exec(path, argv, os.Environ())
	}

	status, err := runIn(p.Workers[i].Rank, argv)
	if err != nil {
		err = fmt.Errorf("worker %d on %s: %w", p.Workers[i].Rank, p.Workers[i].Host, err)
	}
	return status, err
}

// find returns the index of the worker with the given name, or -1. The names in the host files take
// precedence, because a real host may also be called worker-1.
func (p *Plan) find(name string) int {
	if i := slices.IndexFunc(p.Workers, func(w Worker) bool { return name == w.Name || name == roster.Name(w.Rank) }); i >= 0 {
		return i
	}
	return slices.IndexFunc(p.Workers, func(w Worker) bool { return strings.HasPrefix(w.Host+".", name+".") })
}

// readArguments skips the options of ssh and rsh, before the host and after it.
func readArguments(args []string) (host string, argv []string, direct bool) {
	for ; len(args) > 0; args = args[1:] {
		switch a := args[0]; {
		case a == "--exec":
			direct = true
		case len(args) > 1 && slices.Contains([]string{"-l", "-o", "-p", "-i"}, a):
			args = args[1:]
		case strings.HasPrefix(a, "-"): // an option without a value
		case host == "":
			host = a
		default:
			return host, args, direct
		}
	}
	return host, nil, direct
}

// runIn runs a program in another worker.
func runIn(rank int, argv []string) (int, error) {
	ctx := context.Background()
	dir := os.Getenv(dirVariable)
	before, err := os.ReadFile(filepath.Join(dir, envName))
	if err != nil {
		return 0, err
	}

	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwardedSignals...)
	conn, err := dial(ctx, dir)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := access.Ask(ctx, conn, access.Request{Op: access.Command, Worker: wire.Key{Rank: uint32(rank)}}); err != nil {
		return 0, err
	}

	cwd, _ := syscall.Getwd()
	changes := access.EnvChanges(strings.Split(string(before), "\x00"), os.Environ(), hostDirVariables()...)
	client := command.Client{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Signals: signals}
	exit, err := client.Run(conn, command.Request{Argv: argv, Env: changes, Dir: cwd})
	return exit.Status(), err
}

// PackageDirVariable is the prefix of variables that name a directory of installed packages. A script that adds
// such a directory to the PATH adds the corresponding one on the other hosts.
const PackageDirVariable = "ZORILLA_PACKAGES_"

// hostDirVariables returns the names of the variables whose directories differ between hosts.
func hostDirVariables() (names []string) {
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, PackageDirVariable) {
			names = append(names, name)
		}
	}
	return append(names, "ZORILLA_BATCH", "TMPDIR")
}

// forwardedSignals lists the signals that are forwarded to the command. 10 and 12 are SIGUSR1 and SIGUSR2
// on Linux.
var forwardedSignals = []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.Signal(10), syscall.Signal(12)}
