package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// once is an attempt's part in a job whose command runs in worker 0 alone: see package mpi. The process of
// each other worker is a server for commands.
type once struct {
	t        *attempt
	meetings chan net.Conn // from worker 0
	met      chan struct{} // closed when that connection is of no more use
	released atomic.Bool   // the command has ended well

	dir      string // for its socket and mpirun's files
	root     mountns.Bind
	undo     []func()
	warnings []string
}

// failPause lets the worker that has the reason report first, when a meeting fails.
const failPause = 10 * time.Second

// prepare meets the other workers, and changes what is started.
func (o *once) prepare(spec *process.Spec) (err error) {
	t, key := o.t, o.t.start.Key
	if t.roster == nil {
		return errors.New("the workers of this job do not know of each other")
	}
	// All workers start anew together, so their attempts have one number.
	if t.table, err = t.roster.Wait(t.starting, func(r *roster.Table) bool {
		return r.Complete() && !slices.ContainsFunc(r.Members, func(m roster.Member) bool { return m.Attempt != key.Attempt })
	}); err != nil {
		return err
	}
	o.dir = filepath.Join(t.x.scriptsDir(), spec.ID)
	o.undo = append(o.undo, func() { disk.Remove(o.dir) })
	offer := mpi.Offer{CPUs: mpi.AllowedCPUs()}
	for _, i := range t.gpus {
		offer.GPUs = append(offer.GPUs, cmp.Or(t.x.GPUs[i].CUDA, t.x.GPUs[i].ROCR))
	}
	offer.Dir, err = filepath.EvalSymlinks(t.workDir.Path())
	if err = cmp.Or(err, os.MkdirAll(o.dir, 0o700)); err != nil {
		return err
	}
	if slices.ContainsFunc(mpi.Hosts(t.table), func(ranks []int) bool { return ranks[0] == int(key.Rank) }) {
		offer.MPI = mpi.Find(t.starting, cmp.Or(t.start.Program.Once.MPI, "mpirun"), spec.Env)
	}
	if key.Rank == 0 {
		err = o.lead(spec, offer)
	} else {
		err = o.attend(spec, offer)
	}
	if errors.Is(err, mpi.ErrOther) {
		backoff.Sleep(t.starting, failPause)
	}
	return err
}

// lead gives the command its hosts and its agent.
func (o *once) lead(spec *process.Spec, offer mpi.Offer) error {
	t, p := o.t, o.t.start.Program
	program, err := t.x.programFile()
	if err != nil {
		return err
	}
	plan, place, err := mpi.Meet(t.starting, t.table, offer, o.reach)
	if err != nil {
		return err
	}
	o.take(spec, place)
	o.warnings = plan.Warnings()
	fixed, defaults, err := plan.Install(o.dir, program, t.script.Slots(t.start.Size))
	if err != nil {
		return err
	}
	for i, kv := range fixed { // --env wins
		name, value, _ := strings.Cut(kv, "=")
		fixed[i] = name + "=" + cmp.Or(valueOf(p.Env, name), value)
	}
	spec.Env = (&exec.Cmd{Env: slices.Concat(defaults, spec.Env, fixed)}).Environ()
	if path, err := process.Find(spec.Argv[0], place.Dir, spec.Env); err == nil {
		spec.Argv = slices.Insert(spec.Argv, 1, mpi.Options(path)...)
	}
	l, err := agent.ListenUnix(o.socket())
	if err != nil {
		return err
	}
	o.undo = append(o.undo, func() { l.Close() })
	go access.Serve(l, wire.MaxSlots, o.passOn)
	return mpi.Begin(o.dir, spec.Env)
}

func (o *once) socket() string { return filepath.Join(o.dir, mpi.SocketName) }

// reach asks a worker to meet, until its files are there. The job ends the wait if it is lost.
func (o *once) reach(ctx context.Context, rank int) (net.Conn, error) {
	heard := time.Now()
	retry := backoff.Policy{First: 10 * time.Millisecond, Max: time.Second}
	for pause := retry.First; ; pause = retry.Next(pause) {
		c, err := o.ask(ctx, rank, access.Meet)
		if errors.Is(err, access.ErrNotStarted) {
			heard = time.Now()
		}
		if err == nil || time.Since(heard) > access.RequestTimeout {
			return c, err
		}
		if !backoff.Sleep(ctx, pause) {
			return nil, err
		}
	}
}

// ask puts a request to another worker.
func (o *once) ask(ctx context.Context, rank int, op access.Op) (c net.Conn, err error) {
	t, key := o.t, o.t.start.Key
	key.Rank = uint32(rank)
	switch node := t.table.Member(rank).Node; {
	case node == t.roster.Self():
		var other net.Conn
		c, other = net.Pipe()
		go t.x.Access(t.agent, other, transport.Peer{ID: node})
	case op == access.Command && t.net != nil: // the command ends with this connection, so that must outlast an outage
		c, err = t.net.DialPilot(ctx, rank)
	default:
		c, err = t.roster.Open(ctx, node, wire.StreamAccess)
	}
	if err != nil {
		return nil, err
	}
	return c, access.Ask(ctx, c, access.Request{Op: op, Worker: key})
}

// passOn connects the agent to a worker, for as long as that is not lost.
func (o *once) passOn(c net.Conn) {
	r, err := access.Read(c)
	rank := int(r.Worker.Rank)
	if err != nil || rank >= o.t.start.Size {
		return
	}
	ctx, cancel := context.WithCancel(o.t.alive)
	defer cancel()
	go func() {
		defer cancel()
		o.t.roster.Wait(ctx, func(r *roster.Table) bool { return r.Member(rank).State == roster.Lost }) //nolint:errcheck // either ends it
	}()
	to, err := o.ask(ctx, rank, access.Command)
	access.Relay(ctx, c, to, err)
}

// answer serves a request of worker 0.
func (o *once) answer(c net.Conn, op access.Op) {
	switch op {
	case access.Meet:
		if access.Answer(c, nil) {
			select {
			case o.meetings <- c:
				<-o.met
			case <-o.t.alive.Done():
			}
		}
	case access.Command:
		to, err := agent.DialUnix(o.t.alive, o.socket())
		access.Relay(o.t.ctx, c, to, err)
	case access.Release:
		o.released.Store(true)
		o.t.process.Kill(releaseGrace)
		access.Answer(c, nil)
	default:
		access.Answer(c, errNoAccess)
	}
}

// releaseGrace is how long processes have that still run when the command has ended.
const releaseGrace = 5 * time.Second

// attend waits for worker 0, and makes this worker's process a server.
func (o *once) attend(spec *process.Spec, offer mpi.Offer) error {
	defer close(o.met)
	t := o.t
	if t.net != nil {
		t.net.ServePilots(func(c net.Conn, from transport.Peer) { t.x.Access(t.agent, c, from) })
	}
	var c net.Conn
	select {
	case c = <-o.meetings:
	case <-t.starting.Done():
		return t.starting.Err()
	}
	defer context.AfterFunc(t.starting, func() { c.Close() })()
	return mpi.Attend(c, offer, func(place mpi.Place) error {
		if place.Dir == offer.Dir && t.start.Program.Once.MPI != "" && place.MPI != "" && place.MPI != offer.MPI.Version {
			return o.otherMPI(cmp.Or(offer.MPI.Version, "no MPI"), place.MPI)
		}
		o.take(spec, place)
		if err := o.showDirectory(); err != nil {
			return unfit(fmt.Errorf("its directory cannot have the path of worker 0's: %w; give all sites the same scratch", err))
		}
		return t.asServer(spec, o.socket(), o.root)
	})
}

func (o *once) atFirstSite() bool { return o.t.table.Member(0).Site == o.t.x.Site }

func (o *once) otherMPI(own, first string) error {
	err := fmt.Errorf("it has %s, but worker 0 at %s has %s; load the same MPI by the site's setup", own, o.t.table.Member(0).Site, first)
	if o.atFirstSite() {
		return unfit(err)
	}
	return unfitError{err, wire.UnfitSite}
}

// take gives the worker's process what its place has.
func (o *once) take(spec *process.Spec, place mpi.Place) {
	t, p := o.t, o.t.start.Program
	if s := t.submitted(); s != nil {
		place.Path = s.Root
	}
	o.root = mountns.Bind{Path: place.Path, Real: place.Dir}
	spec.Memory *= int64(place.Workers)
	env := append(spec.Env, "PWD="+filepath.Join(place.Path, filepath.FromSlash(p.Dir)))
	for _, name := range []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"} {
		if len(t.gpus) > 0 && valueOf(env, name) != "" {
			env = append(env, name+"="+strings.Join(place.GPUs, ","))
		}
	}
	if place.Beside { // in /dev/shm the ranks of two daemons would take the same files
		env = append(env, "OMPI_MCA_btl_vader_backing_directory="+o.dir)
	}
	if p.Once.Threads > 0 && valueOf(p.Env, "OMP_NUM_THREADS") == "" {
		env = append(env, fmt.Sprint("OMP_NUM_THREADS=", p.Once.Threads))
	}
	spec.Env = (&exec.Cmd{Env: env}).Environ()
}

// showDirectory finds a way to have the host's directory at the path of worker 0's. It prefers a link
// in the session's directory, which goes with that; the server makes a namespace where there is no link.
func (o *once) showDirectory() error {
	link := func() error {
		remove, err := mountns.Link(o.root)
		if err == nil {
			o.undo = append(o.undo, remove)
		}
		return err
	}
	session, err := filepath.EvalSymlinks(o.t.x.Dir.Path)
	if o.root.Holds() || err == nil && strings.HasPrefix(o.root.Path, session+"/") && link() == nil {
		return nil
	}
	noNamespace := mountns.Check(o.t.starting, o.root)
	if noNamespace == nil {
		return nil
	}
	if err = link(); errors.Is(err, os.ErrExist) && o.atFirstSite() { // the hosts share their scratch
		o.root.Real = o.root.Path
	} else if err != nil {
		return fmt.Errorf("%w, and %w", noNamespace, err)
	}
	return nil
}

// ended takes the end of the worker's process. Worker 0 tells the others of a good end itself, so that
// their slots are free also while home is away.
func (o *once) ended(result *wire.Result) {
	if o == nil {
		return
	}
	result.Warnings = append(result.Warnings, o.warnings...)
	switch {
	case o.released.Load():
		result.Exit = wire.Exit{Reason: wire.ExitProgram}
	case o.t.start.Key.Rank > 0 && result.Exit.Reason == wire.ExitProgram:
		result.Exit = wire.Exit{Reason: wire.ExitLost, Why: cmp.Or(result.Exit.Why, wire.Reason{Code: wire.ReasonKilledByOther})}
	case result.Exit.OK():
		o.t.x.running.Go(o.release)
	}
}

func (o *once) release() {
	var group errgroup.Group
	group.SetLimit(32)
	for rank := 1; rank < o.t.start.Size; rank++ {
		group.Go(func() error {
			c, err := o.ask(o.t.ctx, rank, access.Release)
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
	group.Wait() //nolint:errcheck // the primary stops the others too
}

func (o *once) close() {
	for o != nil && len(o.undo) > 0 {
		o.undo[0]()
		o.undo = o.undo[1:]
	}
}
