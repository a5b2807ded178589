package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// once is a worker's state in a job whose command runs only in worker 0; see package mpi. The process of
// every other worker is a command server, which starts processes on request of worker 0.
type once struct {
	w        *workerSettings
	l        *launch
	dir      string      // holds the socket and mpirun's files
	released atomic.Bool // worker 0 has reported that the command succeeded
	warnings []string
	undo     undoList
}

// A meeting is a connection on which worker 0 sends another worker the directory, memory and GPUs that it
// must use.
type meeting struct {
	conn net.Conn
	done chan struct{} // closed when conn is no longer used
}

const (
	// meetingFailureDelay is how long a worker waits before it reports that the startup exchange with
	// worker 0 failed because of another worker. That other worker then reports the real cause first.
	meetingFailureDelay = 10 * time.Second
)

// meetWorkers exchanges hosts, directories and devices with the other workers, in a job whose
// command runs only in worker 0.
func meetWorkers(ctx context.Context, w *workerSettings, l *launch) (func(), error) {
	if w.program.Once == nil {
		return nil, nil
	}
	if w.peers == nil {
		return nil, errors.New("cannot run the command in worker 0 only: the job has no network between its workers")
	}

	o := &once{w: w, l: l, dir: filepath.Join(l.x.scriptsDir(), l.spec.ID)}
	w.once = o
	l.onExit(o.exited)
	err := o.meet(ctx)
	if errors.Is(err, mpi.ErrOther) {
		backoff.Sleep(ctx, meetingFailureDelay)
	}
	return o.undo.run, err
}

func (o *once) meet(ctx context.Context) error {
	w := o.w
	l := o.l
	key := l.attempt.start.Key
	peers := w.peers

	table, err := peers.awaitAll(ctx, key.Attempt)
	if err != nil {
		return err
	}
	if l.plan.Root.HasKernel() {
		table = separateHosts(table)
	}
	peers.table = table

	o.undo = append(o.undo, func() { _ = disk.Remove(o.dir) }) // ignore the error: the executor's Close tries again
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return err
	}

	offer := mpi.Offer{GPUs: l.assignedGPUs(*w).Names, CPUs: mpi.AllowedCPUs()}
	offer.Dir, err = filepath.EvalSymlinks(w.dir.Path())
	if err != nil {
		return err
	}
	if slices.ContainsFunc(mpi.Hosts(table), func(ranks []int) bool { return ranks[0] == int(key.Rank) }) {
		offer.MPI = o.findMPI(ctx)
	}

	l.expose(o.dir, readWrite) // only now, so that findMPI's untrusted program cannot put links there
	if key.Rank == 0 {
		return o.lead(ctx, offer)
	}
	return o.attend(ctx, offer)
}

// awaitAll waits until the roster has every worker. All workers restart together, so their attempts have the same number.
func (p *peers) awaitAll(ctx context.Context, attempt uint32) (*roster.Table, error) {
	return p.roster.Wait(ctx, func(r *roster.Table) bool {
		if !r.Complete() {
			return false
		}
		for _, m := range r.All() {
			if m.Attempt != attempt {
				return false
			}
		}
		return true
	})
}

// findMPI returns the MPI installation that the worker would use.
func (o *once) findMPI(ctx context.Context) mpi.Installation {
	w := o.w
	l := o.l
	mpirun := cmp.Or(w.program.Once.MPI, "mpirun")
	if !l.plan.Root.IsImage() {
		return mpi.Find(ctx, mpirun, l.spec.Env, l.runHook)
	}
	// All workers have the same image, so their installations need no translation.
	output, err := l.runHook(ctx, []string{mpirun, "--version"}, l.spec.Env)
	if err != nil {
		return mpi.Installation{}
	}
	return mpi.Installation{Version: mpi.VersionIn(output)}
}

// lead runs worker 0's side of the startup exchange with the other workers. It then creates the command's
// host files, and the helper with which the command starts processes in other workers.
func (o *once) lead(ctx context.Context, offer mpi.Offer) error {
	w := o.w
	l := o.l
	program, err := l.pilotFile()
	if err != nil {
		return err
	}

	plan, place, err := mpi.Meet(ctx, w.peers.table, offer, o.dialMeeting)
	if err != nil {
		return err
	}
	o.applyPlace(place)
	o.warnings = plan.Warnings()

	fixed, defaults, err := plan.Install(o.dir, program, w.script.Slots(l.attempt.start.Size))
	if err != nil {
		return err
	}
	for i, kv := range fixed { // the user's --env settings override the variables in fixed
		name, value, _ := strings.Cut(kv, "=")
		fixed[i] = name + "=" + cmp.Or(valueOf(w.program.Env, name), value)
	}

	spec := &l.spec
	spec.Env = mergeEnv(defaults, spec.Env, fixed)
	if path, err := process.Find(spec.Argv[0], place.Dir, spec.Env); err == nil && !l.plan.Root.IsImage() {
		spec.Argv = slices.Insert(spec.Argv, 1, mpi.Options(path)...)
	}

	stop, err := l.driver.serveMPI(ctx, &l.enclosure, o.dir, o.relayAgent)
	if err != nil {
		return err
	}
	o.undo = append(o.undo, stop)
	return mpi.Begin(o.dir, spec.Env)
}

// serverSocket returns the path of the command server of another worker. It is outside o.dir, because a sandboxed
// worker could replace a socket there, and make the pilot connect to any other.
func (o *once) serverSocket() string { return o.dir + ".sock" }

// dialMeeting connects to a worker for the startup exchange, and retries while that worker's files are
// being prepared. If the worker is lost, the job ends the wait.
func (o *once) dialMeeting(ctx context.Context, rank int) (net.Conn, error) {
	lastReply := time.Now()
	retry := backoff.Policy{First: 10 * time.Millisecond, Max: time.Second}
	for pause := retry.First; ; pause = retry.Next(pause) {
		c, err := o.request(ctx, rank, access.Meet)
		if errors.Is(err, access.ErrNotStarted) {
			lastReply = time.Now()
		}
		if err == nil || time.Since(lastReply) > max(o.l.x.Patience, access.RequestTimeout) {
			return c, err
		}
		if !backoff.Sleep(ctx, pause) {
			return nil, err
		}
	}
}

// request sends a request to the pilot of another worker.
func (o *once) request(ctx context.Context, rank int, op access.Op) (c net.Conn, err error) {
	l := o.l
	x := l.x
	peers := o.w.peers

	switch node := peers.table.Member(rank).Node; {
	case node == peers.roster.Self():
		var other net.Conn
		c, other = net.Pipe()
		go x.serveAccess(x.Agent.Context(), other, transport.Peer{ID: node})
	case op == access.Command && l.network != nil: // the command ends with its connection, which must survive an outage
		c, err = l.network.DialPilot(ctx, rank)
	default:
		c, err = peers.roster.Open(ctx, node, wire.StreamAccess)
	}
	if err != nil {
		return nil, err
	}

	key := l.attempt.start.Key
	key.Rank = uint32(rank)
	return c, access.Ask(ctx, c, access.Request{Op: op, Worker: key})
}

// relayAgent connects the helper that mpirun uses in place of ssh to the command server of a worker, until
// that worker is lost.
func (o *once) relayAgent(c net.Conn) {
	t := o.l.attempt
	job := o.w.peers.roster
	r, err := access.Read(c)
	rank := int(r.Worker.Rank)
	if err != nil || rank >= t.start.Size {
		return
	}

	ctx, cancel := context.WithCancel(t.gate.alive)
	defer cancel()
	go func() {
		defer cancel()
		_, _ = job.Wait(ctx, func(r *roster.Table) bool { return r.Member(rank).State == roster.Lost }) // an error also ends the relay
	}()

	to, err := o.request(ctx, rank, access.Command)
	access.Relay(ctx, c, to, err)
}

// serveFirstWorker serves a request of worker 0 to this worker.
func (a *attempt) serveFirstWorker(c net.Conn, op access.Op) {
	g := &a.gate
	if op == access.Meet {
		if !access.Answer(c, nil) {
			return
		}

		m := meeting{conn: c, done: make(chan struct{})}
		select {
		case g.meetings <- m:
			<-m.done
		case <-g.alive.Done():
		}
		return
	}

	switch o := g.settings.once; {
	case o != nil && op == access.Command:
		to, err := system.DialUnix(g.alive, o.serverSocket())
		access.Relay(a.ctx, c, to, err)
	case o != nil && op == access.Release:
		o.released.Store(true)
		a.killer.release(wire.GracePeriod)
		access.Answer(c, nil)
	default:
		access.Answer(c, errNoAccess)
	}
}

// attend waits for the startup exchange with worker 0, and makes this worker's process a server that runs
// commands for worker 0.
func (o *once) attend(ctx context.Context, offer mpi.Offer) error {
	w := o.w
	l := o.l
	if l.network != nil {
		x := l.x
		l.network.ServePilots(func(c net.Conn, from transport.Peer) { x.serveAccess(x.Agent.Context(), c, from) })
	}

	var m meeting
	select {
	case m = <-l.attempt.gate.meetings:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer close(m.done)
	defer context.AfterFunc(ctx, func() { m.conn.Close() })()

	return mpi.Attend(m.conn, offer, func(place mpi.Place) error {
		otherMPI := w.program.Once.MPI != "" && place.MPI != "" && place.MPI != offer.MPI.Version
		if place.Dir == offer.Dir && otherMPI {
			return o.mpiMismatch(cmp.Or(offer.MPI.Version, "no MPI"), place.MPI)
		}
		if l.plan.Root.IsIsolated() && !isWorkerDir(place.Dir, offer.Dir, l.attempt.start.Key.Job) {
			return fmt.Errorf("worker 0 has asked for %q, which is not a directory of the job", place.Dir)
		}
		if o.seesCommonDir(place.Path) {
			place.Dir = place.Path
		}
		o.applyPlace(place)
		if err := o.exposeDirectory(ctx, mountns.Bind{Path: w.root, Real: place.Dir}); err != nil {
			err = fmt.Errorf("cannot give the working directory the same path as in worker 0: %w", err)
			return unfit(hint.Errorf(err, "give all sites the same scratch directory with --set scratch=DIR"))
		}
		o.undo = append(o.undo, func() { _ = os.Remove(o.serverSocket()) })
		w.entrypoint = w.entrypoint.forServer(w.program)
		return l.serveCommandsAt(*w, o.serverSocket())
	})
}

// isWorkerDir reports whether dir can be the directory of a worker of a job, given that own is one. It may belong to
// another pilot of the session on this host. Worker 0 must not be able to add other files to a sandbox.
func isWorkerDir(dir, own string, job wire.JobID) bool {
	top, isProject := strings.CutSuffix(dir, "/"+staging.ProjectDir)
	ownTop := strings.TrimSuffix(own, "/"+staging.ProjectDir)

	const session = "../../.." // from a worker's directory, through those of its slot and its pilot
	isInSession := filepath.Base(filepath.Join(top, session)) == filepath.Base(filepath.Join(ownTop, session))
	return isProject && dir == realPath(filepath.Clean(dir)) && isInSession && strings.HasPrefix(filepath.Base(top), job.Short()+"-")
}

// firstSite returns the site of worker 0, and whether this pilot is at the same site.
func (o *once) firstSite() (name string, here bool) {
	name = o.w.peers.table.Member(0).Site
	return name, name == o.l.x.Site
}

// mpiMismatch returns the error for a host whose MPI is not that of worker 0.
func (o *once) mpiMismatch(own, first string) error {
	site, here := o.firstSite()
	err := fmt.Errorf("this host has %s, but worker 0 at site %s has %s", own, site, first)
	err = hint.Errorf(err, "install the same MPI on every host with --with openmpi, or load it with --set '%s.setup=module load NAME'", o.l.x.Site)
	if here {
		return unfit(err)
	}
	return unfitError{err, wire.UnfitSite}
}

// applyPlace sets the process's directory, memory and GPUs to those that worker 0 has assigned.
func (o *once) applyPlace(place mpi.Place) {
	w := o.w
	l := o.l
	p := w.program
	w.root = place.Path
	l.expose(place.Dir, readWrite) // the workers of a host share the first one's directory
	moveBinds(*w, l, place.Dir)

	if s := w.submitted(); s != nil {
		w.root = s.Root
	}
	l.spec.Memory *= int64(place.Workers)

	env := []string{"PWD=" + filepath.Join(w.root, filepath.FromSlash(p.Dir))}
	if len(w.gpus) > 0 {
		env = append(env, l.assignedGPUs(*w).Select(gpu.In(l.spec.Env), place.GPUs)...)
	}
	if place.Beside { // use a private directory, because in /dev/shm the ranks of two Open MPI daemons would use the same files
		env = append(env, "OMPI_MCA_btl_vader_backing_directory="+o.dir)
	}
	l.spec.Env = mergeEnv(l.spec.Env, env)
}

// exposeDirectory makes the host's job directory appear at the path that it has in worker 0. It
// prefers a link inside the session's directory, which is removed with that directory. The
// second choice is a mount, and the last is a link elsewhere.
func (o *once) exposeDirectory(ctx context.Context, root mountns.Bind) error {
	l := o.l
	levels := []mountns.Bind{root}
	if !l.plan.Root.HasKernel() {
		levels = withWorkspace(root)
	}
	if l.plan.Root.IsOwn() {
		for _, b := range levels { // see enterWorkDir for why each is a mount point
			l.bind(b)
		}
		return nil
	}
	root = levels[0]

	link := func() error {
		remove, err := mountns.Link(root)
		if err == nil {
			o.undo = append(o.undo, remove)
		}
		return err
	}

	session, err := filepath.EvalSymlinks(l.x.Dir.Path)
	if err == nil && strings.HasPrefix(root.Path, session+"/") && !root.InEffect() {
		_ = link() // another worker of this host may make the link first
	}
	if root.InEffect() {
		return nil
	}

	noNamespace := enter.CheckBinds(ctx, root)
	if noNamespace == nil {
		l.bind(root) // replaces the mount that a job from zorilla's sbatch has at this path
		return nil
	}

	err = link()
	_, atFirstSite := o.firstSite()
	if err == nil || (errors.Is(err, os.ErrExist) && atFirstSite) { // the hosts of a site may share their scratch
		return nil
	}
	return fmt.Errorf("%w, and %w", noNamespace, err)
}

// withWorkspace returns the bind of a project, preceded by those of the workspace's directories above it, from the top
// down. With these, a file that a process writes to ../results is a result.
func withWorkspace(project mountns.Bind) []mountns.Bind {
	binds := []mountns.Bind{project}
	const suffix = "/" + staging.ProjectDir
	if !strings.HasSuffix(project.Path, suffix) || !strings.HasSuffix(project.Real, suffix) {
		return binds
	}

	for range staging.OutsideLevels {
		binds = slices.Insert(binds, 0, mountns.Bind{Path: filepath.Dir(binds[0].Path), Real: filepath.Dir(binds[0].Real)})
	}
	return binds
}

// exited adjusts the outcome of the worker's process. After a success, worker 0 stops the other workers
// itself, so that their slots become free even while the launcher is offline.
func (o *once) exited(result *outcome) {
	t := o.l.attempt
	result.Warnings = append(result.Warnings, o.warnings...)
	switch {
	case o.released.Load():
		result.Exit = wire.Exit{Reason: wire.ExitProgram}
	case t.start.Key.Rank > 0 && result.Exit.Reason == wire.ExitProgram:
		result.Exit = wire.Exit{Reason: wire.ExitLost, Why: cmp.Or(result.Exit.Why, wire.Reason{Code: wire.ReasonKilledByOther})}
	case result.Exit.OK():
		t.x.running.Go(o.releaseOthers)
	}
}

func (o *once) releaseOthers() {
	t := o.l.attempt
	var group errgroup.Group
	group.SetLimit(32)
	for rank := 1; rank < t.start.Size; rank++ {
		group.Go(func() error {
			c, err := o.request(t.ctx, rank, access.Release)
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
	_ = group.Wait() // ignore errors: the job's primary also stops the other workers
}
