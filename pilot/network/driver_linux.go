//go:build amd64 || arm64

package network

import (
	"context"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/netns"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
	"github.com/zorilla-grid/zorilla/pilot/network/seccomp"
)

// drivers returns the mechanisms for intercepting a worker's traffic, in order of preference.
func drivers() []driver {
	return []driver{{name: "seccomp", open: openSeccomp}, {name: "namespaces", confines: true, open: openNamespaces}}
}

func openSeccomp(ctx context.Context, size int) (attachFunc, error) {
	n, err := seccomp.New(ctx, size)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, n.Close)
	return func(ctx context.Context, rank int, r sock.Router) (attachment, error) {
		w, err := n.Add(ctx, rank, r)
		return filtered{w}, err
	}, nil
}

type filtered struct{ *seccomp.Worker }

func (f filtered) Entry() enter.Spec { return enter.Spec{NetworkFilter: f.Socket()} }

func openNamespaces(context.Context, int) (attachFunc, error) {
	return func(ctx context.Context, rank int, r sock.Router) (attachment, error) {
		return netns.Start(ctx, []string{enter.Spec{}.Program(), Command, "helper"}, rank, r)
	}, nil
}

// startSupervisor starts a supervisor that runs until this process exits, tests it, and returns its socket.
func startSupervisor() (string, error) {
	s, err := seccomp.NewSupervisor(context.Background())
	if err != nil {
		return "", err
	}

	ctx, cancel := context.WithTimeout(context.Background(), tryTimeout)
	defer cancel()
	if err := (enter.Spec{NetworkFilter: s.Socket()}).Try(ctx, "/bin/sh", "-c", ":"); err != nil {
		s.Close()
		return "", err
	}
	return s.Socket(), nil
}

func driverMain(args []string) error {
	if args[0] == "helper" && len(args) == 3 {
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
