//go:build amd64 || arm64

package network

import (
	"context"
	"fmt"
	"os/signal"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/netns"
	"github.com/zorilla-grid/zorilla/pilot/network/seccomp"
	"github.com/zorilla-grid/zorilla/pilot/network/sock"
)

// ways returns the ways, the best first.
func ways() []way { return []way{{"seccomp", openSeccomp}, {"namespaces", openNamespaces}} }

func openSeccomp(ctx context.Context, size int, shielded bool) (attachFunc, error) {
	n, err := seccomp.New(ctx, size)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, n.Close)
	return func(ctx context.Context, rank int, r sock.Router) (attachment, error) {
		w, err := n.Add(ctx, rank, r)
		return filtered{w, shielded}, err
	}, nil
}

type filtered struct {
	*seccomp.Worker
	shielded bool
}

func (filtered) Program() string { return ownProgram() }

func (f filtered) Wrap(argv []string) []string {
	return append([]string{ownProgram(), Command, "enter", f.Socket(), strconv.FormatBool(f.shielded)}, argv...)
}

func openNamespaces(context.Context, int, bool) (attachFunc, error) {
	return func(ctx context.Context, rank int, r sock.Router) (attachment, error) {
		return netns.Start(ctx, []string{ownProgram(), Command, "helper"}, rank, r)
	}, nil
}

func wayMain(args []string) error {
	switch {
	case args[0] == "enter" && len(args) > 3:
		if args[2] == "true" { // Go has put its handlers in place of what this process inherited
			signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
		}
		return seccomp.Enter(args[1], args[3:])
	case args[0] == "helper" && len(args) == 3:
		if rank, err := strconv.Atoi(args[1]); err == nil {
			return netns.Helper(rank, args[2])
		}
	}
	return fmt.Errorf("unknown arguments %q", args)
}

func maxFiles() int {
	limit := unix.Rlimit{Cur: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	return int(min(limit.Cur, 1<<20))
}
