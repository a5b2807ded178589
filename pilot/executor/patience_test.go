//go:build linux

package executor

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/staging"
)

// The launcher builds a file set for an hour, and is then unreachable. Only that outage counts.
func TestRequestOutlastsOutage(t *testing.T) {
	const patience, building = 10 * time.Minute, time.Hour
	for outage, want := range map[time.Duration]error{45 * time.Second: nil, 9 * time.Minute: nil, 11 * time.Minute: errNoReply} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			serve := func(c net.Conn) {
				for time.Since(began) < building {
					<-time.After(10 * time.Second)
					wire.WriteFrame(c, &wire.Packages{Wait: true})
				}
				if time.Since(began) > building+outage {
					wire.WriteFrame(c, &wire.Packages{Root: wire.Digest{1}})
					c.Close()
				}
			}

			set, err := awaitSet(t.Context(), patience, wire.StreamPackages, func() (io.ReadCloser, error) {
				if at := time.Since(began); at >= building && at <= building+outage {
					return nil, transport.ErrNoRoute
				}
				ours, theirs := net.Pipe()
				go serve(theirs)
				return ours, nil
			})
			if !errors.Is(err, want) || set.Root.IsZero() != (want != nil) {
				t.Errorf("after an outage of %v: %v, %v; want the error %v", outage, set, err, want)
			}
		})
	}
}

// javaWorker prepares the packages of a worker that needs Java.
func (p *packagesTest) javaWorker(lenient bool) (wire.Result, error) {
	work, err := p.x.supervisor.NewWorkDir(0, "worker")
	if err != nil {
		p.Fatal(err)
	}
	defer work.Remove()

	program := &wire.Program{Packages: []wire.Layer{{Name: wire.Digest{9}, Except: true, Needs: &wire.Needs{Java: 999, Lenient: lenient}}}}
	a, ctx := newAttempt(p.Context(), p.x, core.Start{Key: wire.Key{Job: wire.JobID{7}}, Slots: []int{0}, Program: program, Primary: wire.NodeID{1}})
	a.workDir = work
	if _, err = plainInstaller(p.T, a).packages(ctx); err != nil {
		return a.startFailure(err), err
	}
	return wire.Result{}, nil
}

func TestLostConnectionLeavesHostFit(t *testing.T) {
	for _, lost := range []error{errNoReply, staging.ErrStalled} {
		for _, lenient := range []bool{false, true} {
			p := newPackagesTest(t)
			p.x.Environment.env = []string{"PATH=/none"}
			p.x.finder.Dirs = []string{}
			answer := p.x.installs.request
			p.x.installs.request = func(*attempt, context.Context, *wire.PackagesWanted) (staging.Name, error) {
				return staging.Name{}, lost
			}
			if result, err := p.javaWorker(lenient); !errors.Is(err, lost) || result.Unfit != 0 {
				t.Errorf("%v, lenient %v: got the error %v, and unfit %v", lost, lenient, err, result.Unfit)
			}

			p.x.installs.request = answer
			if _, err := p.javaWorker(lenient); err != nil || len(p.asked) != 1 {
				t.Errorf("%v, lenient %v: the next worker got %v after %d requests", lost, lenient, err, len(p.asked))
			}
		}
	}
}

// A Java that does not answer is not replaced by another.
func TestJavaWithoutAnswer(t *testing.T) {
	bin := t.TempDir()
	if err := gattest.WriteProgram(filepath.Join(bin, "java"), []byte("#!/bin/sh\nexec sleep 1000\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	p := newPackagesTest(t)
	p.x.Environment.env = []string{"PATH=" + bin}
	p.x.Patience = 50 * time.Millisecond

	if _, err := p.javaWorker(true); !errors.Is(err, ErrNoAnswer) || len(p.asked) > 0 {
		t.Errorf("got %v after the requests %q, want ErrNoAnswer and no request", err, p.asked)
	}
}

func TestLoginShellWithoutAnswer(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{".profile", ".bash_profile"} { // for sh and for bash
		if err := os.WriteFile(filepath.Join(home, name), []byte("sleep 2\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("HOME", home)
	t.Setenv(loginenv.TerminalVariable, "")

	ctx, cancel := WithPatience(t.Context(), time.Millisecond, "the shell")
	defer cancel()
	s, err := FindEnvironment(ctx, &boot.Record{}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.End()
	if _, err := s.get(t.Context()); !errors.Is(err, ErrNoAnswer) {
		t.Errorf("got %v, want ErrNoAnswer", err)
	}
}

// If it is unknown which GPUs are free, only the workers that need one fail.
func TestGPUsWithoutAnswer(t *testing.T) {
	x := &Executor{gpus: newGPUAllocator([]gpu.Device{{Name: "0"}})}
	x.SetBusyGPUs(nil, ErrNoAnswer)
	if got, err := x.gpus.reserve(1, wholeGPU); !errors.Is(err, ErrNoAnswer) {
		t.Errorf("one GPU: %v, %v; want ErrNoAnswer", got, err)
	}
	if _, err := x.gpus.reserve(0, wholeGPU); err != nil {
		t.Errorf("no GPU: %v", err)
	}

	x.SetBusyGPUs([]bool{false}, nil)
	if _, err := x.gpus.reserve(1, wholeGPU); err != nil {
		t.Errorf("after an answer: %v", err)
	}
}
