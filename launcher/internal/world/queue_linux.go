package world

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// The defaults of Slurm.
const (
	scheduleDelay = 3 * time.Second  // from a submission to the earliest start
	killWait      = 30 * time.Second // from SIGTERM to SIGKILL
	nodeTimeout   = 5 * time.Minute  // until the jobs of a silent node fail
	pollInterval  = time.Minute      // between two listings of the queue
	maxWalltime   = 24 * time.Hour
)

// Cluster adds a site with a batch queue and n nodes of one core. The keys are lines of the sites file.
func (w *World) Cluster(name string, n int, keys ...string) *Site {
	return w.addCluster(name, n, 1, append(keys, "cores = 1")...)
}

// WideCluster is like [World.Cluster] for nodes of two cores. Zorilla chooses the size of its pilots.
func (w *World) WideCluster(name string, n int) *Site { return w.addCluster(name, n, 2) }

func (w *World) addCluster(name string, n, cores int, keys ...string) *Site {
	s := w.newSite(name)
	s.addNodes(n)
	s.queue = &queue{site: s, cores: cores}
	s.keys = append(keys, fmt.Sprintf("url = 'batch+ssh://%s'", name))
	return s
}

// A queue is the scheduler of a cluster. It runs one job on each node.
type queue struct {
	site      *Site
	cores     int           // of each node
	jobs      []*batchJob   // by ID
	fragments int           // see [Site.Fragment]; 0 if the whole cluster is available
	maxTime   time.Duration // see [Site.Gap]; 0 if jobs of any length start
	maxJobs   int           // see [Site.LimitJobs]; 0 means no limit
	wait      time.Duration // see [Site.Delay]
	busy      int           // the number of faults that keep jobs waiting
	size      int           // the number of active jobs when a launcher was last connected

	pilots int // the number of pilots that the user has set while the run was running, or 0

	revoked  int // the number of jobs that an administrator has cancelled
	refusing int // the number of faults that make submissions fail

	terminates bool // see [Site.PromiseSIGTERM]
}

// A batchJob is a job that runs one pilot.
type batchJob struct {
	spec   gat.JobSpec
	status gat.JobStatus

	node      *Machine // nil until the job starts
	pilot     *Process
	suspended int           // the number of faults that suspend the job
	ending    gat.JobStatus // the state and reason with which the job is being ended; zero if it is not
}

// Occupy lets other users have the free nodes of a cluster, so that new jobs wait.
func (s *Site) Occupy(d time.Duration) {
	s.w.during(d, s.Name+" is busy", func(n int) { s.queue.busy += n })
}

// Fragment lets other users have all of a cluster but n single cores.
func (s *Site) Fragment(n int, d time.Duration) {
	s.w.during(d, fmt.Sprintf("%s has only %d single cores", s.Name, n), func(sign int) { s.queue.fragments += sign * n })
}

// Gap lets a cluster start only the jobs that ask for at most the given time, as before a maintenance.
func (s *Site) Gap(most time.Duration) { s.w.update(func() { s.queue.maxTime = most }) }

// Delay lets each later job wait for the given time before it may start, as a priority that grows with age does.
func (s *Site) Delay(d time.Duration) { s.w.update(func() { s.queue.wait = d }) }

// LimitJobs lets the user run only n jobs at a time. Only the listing of the queue reveals that.
func (s *Site) LimitJobs(n int) { s.w.update(func() { s.queue.maxJobs = n }) }

// PromiseSIGTERM tells later pilots, as Slurm's job script does, that the scheduler ends a job with SIGTERM before it kills it.
func (s *Site) PromiseSIGTERM() { s.queue.terminates = true }

// Refuse makes all submissions fail, as they do while the scheduler restarts.
func (s *Site) Refuse(d time.Duration) {
	s.w.during(d, s.Name+" refuses submissions", func(n int) { s.queue.refusing += n })
}

var errRefused = errors.New("unable to contact the controller")

// ErrNodesTooSmall is the scheduler's answer to a job that asks for more cores than a node has.
var ErrNodesTooSmall = errors.New("requested node configuration is not available")

// refuses reports whether a submission fails.
func (q *queue) refuses(from wire.Role) (refused bool) {
	q.site.w.locked(func() { refused = q.refusing > 0 })
	if refused {
		q.site.w.Logf("%s: a submission of the %s is refused", q.site.Name, from)
	}
	return refused
}

// Suspend suspends the running jobs of a cluster, as "scontrol suspend" does. Their wall time stands still.
func (s *Site) Suspend(d time.Duration) {
	pilots := s.Pilots()
	s.w.during(d, "the jobs of "+s.Name+" are suspended", func(n int) {
		for _, p := range pilots {
			p.job.suspended += n
			p.job.status.Suspended = p.job.suspended > 0
			p.paused += n
			p.programsPaused += n
		}
	})
	for _, p := range pilots {
		p.signal(syscall.SIGCONT, byZorilla)
	}
}

// Preempt ends the batch job of a pilot, to make room for another user's.
func (p *Process) Preempt() {
	p.w.logFault("%s is preempted", p)
	p.machine.site.queue.end(p.job, byWorld, gat.JobStatus{State: gat.Failed, Reason: "PREEMPTED", Eviction: gat.Preempted})
}

// Cancel ends the batch job of a pilot, as an administrator's scancel does.
func (p *Process) Cancel() {
	p.w.logFault("the job of %s is cancelled", p)
	p.w.update(func() { p.machine.site.queue.revoked++ })
	p.machine.site.queue.end(p.job, byWorld, gat.JobStatus{State: gat.Cancelled, Reason: "CANCELLED by 0"})
}

func (q *queue) submit(spec gat.JobSpec) gat.JobID {
	j := &batchJob{spec: spec}
	q.site.w.update(func() {
		j.status = gat.JobStatus{ID: gat.JobID(fmt.Sprint(len(q.jobs))), State: gat.Queued, Exit: -1}
		q.jobs = append(q.jobs, j)
	})
	q.site.w.Logf("%s: job %s is submitted for %v on %d cores", q.site.Name, j.status.ID, spec.Resources.Walltime, max(1, spec.Resources.Cores))

	go q.run(j)
	return j.status.ID
}

// run takes a job from the queue to its end.
func (q *queue) run(j *batchJob) {
	w := q.site.w
	var wait time.Duration
	w.locked(func() { wait = q.wait })
	w.Sleep(scheduleDelay + wait)
	w.await(context.Background(), func() bool { return j.status.State.Final() || q.allocate(j) })
	if j.node == nil {
		return
	}

	if !q.runProlog(j) {
		return
	}

	walltime := cmp.Or(j.spec.Resources.Walltime, maxWalltime)
	env := map[string]string{"GAT_JOB": string(j.status.ID), "GAT_CORES": fmt.Sprint(max(1, j.spec.Resources.Cores)), "GAT_LEFT": fmt.Sprint(int(walltime.Seconds()))}
	if q.terminates {
		env["GAT_NOTIFY"] = "continue"
	}
	p := j.start(env)
	w.update(func() {
		j.pilot = p
		j.status.State = gat.Running
		p.deadline = p.started.Add(walltime)
	})
	go q.enforce(j, walltime)

	w.await(context.Background(), func() bool { return p.exited })
	var down bool
	w.locked(func() { down = j.node.down })
	if down {
		w.Sleep(nodeTimeout)
	}

	w.update(func() {
		end := j.ending
		if down {
			end = gat.JobStatus{State: gat.Failed, Reason: "NODE_FAIL", Eviction: gat.NodeFailed}
		}
		j.status = gat.JobStatus{ID: j.status.ID, State: cmp.Or(end.State, finalState(p.status)), Exit: p.status, Reason: end.Reason, Exceeded: end.Exceeded, Eviction: end.Eviction}
	})
}

// allocate gives a job a node, if one is free. The caller holds w.mu.
func (q *queue) allocate(j *batchJob) bool {
	if q.fragments > 0 && (j.spec.Resources.Cores > 1 || q.allocated() >= q.fragments) {
		return false
	}
	isTooLong := q.maxTime > 0 && j.spec.Resources.Walltime > q.maxTime
	if isTooLong || q.atJobLimit() {
		return false
	}

	i := slices.IndexFunc(q.site.Nodes, q.isFree)
	if i >= 0 {
		j.node = q.site.Nodes[i]
	}
	return i >= 0
}

// atJobLimit reports whether the user may start no more jobs. The caller holds w.mu.
func (q *queue) atJobLimit() bool { return q.maxJobs > 0 && q.allocated() >= q.maxJobs }

// allocated returns the number of jobs that have a node. The caller holds w.mu.
func (q *queue) allocated() (n int) {
	for _, j := range q.jobs {
		if j.node != nil && !j.status.State.Final() {
			n++
		}
	}
	return n
}

// isFree reports whether a node can start a job now. The caller holds w.mu.
func (q *queue) isFree(m *Machine) bool {
	taken := slices.ContainsFunc(q.jobs, func(j *batchJob) bool { return j.node == m && !j.status.State.Final() })
	return q.busy == 0 && !taken && m.reaches(q.site.Head)
}

// freeNodes returns the number of jobs that could be submitted and start now. The caller holds w.mu.
func (q *queue) freeNodes() (n int) {
	for _, m := range q.site.Nodes {
		if q.refusing == 0 && q.isFree(m) {
			n++
		}
	}
	return n
}

// active returns the number of jobs that have not ended. The caller holds w.mu.
func (q *queue) active() (n int) {
	for _, j := range q.jobs {
		if !j.status.State.Final() {
			n++
		}
	}
	return n
}

// start starts the pilot of a job, with the startup settings that the job brings along or finds in a shared directory.
func (j *batchJob) start(env map[string]string) *Process {
	name := j.spec.Argv[len(j.spec.Argv)-1]
	var data []byte
	if pilot, ok := parsePilotCommand(j.spec.Argv); ok {
		var err error
		data, err = os.ReadFile(filepath.Join(pilot.dir, name))
		if err != nil || pilot.isGone() {
			return j.node.startFailing(host.ExitGone)
		}
	} else {
		i := slices.IndexFunc(j.spec.Files, func(f gat.JobFile) bool { return f.Name == name })
		data = j.spec.Files[i].Data
	}

	rec, err := boot.Read(bytes.NewReader(data))
	check(err)
	return j.node.startAgent(rec, j, env)
}

// enforce warns and ends a job at its wall time.
func (q *queue) enforce(j *batchJob, walltime time.Duration) {
	w := q.site.w
	p := j.pilot
	warning := j.spec.Resources.Warning
	running := func() bool { return j.suspended == 0 }

	if !w.sleepWhile(p.ctx, walltime-warning, running) {
		return
	}
	if warning > 0 {
		p.signal(syscall.SIGUSR1, byWorld)
	}
	if w.sleepWhile(p.ctx, warning, running) {
		q.end(j, byWorld, gat.JobStatus{State: gat.Failed, Reason: "TIMEOUT", Exceeded: gat.TimeLimit})
	}
}

// end ends a job with the given state. A suspended job is killed without a warning.
func (q *queue) end(j *batchJob, by cause, state gat.JobStatus) {
	var p *Process
	grace := killWait
	q.site.w.update(func() {
		switch {
		case j.status.State.Final() || j.ending.State.Final(): // the job is ending already
		case j.node == nil:
			j.status.State = state.State
		default:
			j.ending = state
			p = j.pilot
		}
		if j.suspended > 0 {
			grace = 0
		}
	})

	switch {
	case p == nil: // no process is left to end
	case by == byWorld && p.swapsSignal():
		go p.kill(by, withHelpers)
	default:
		go p.terminate(by, grace)
	}
}

func (q *queue) job(id gat.JobID) (j *batchJob) {
	q.site.w.locked(func() { j = q.jobs[number(string(id))] })
	return j
}

func (q *queue) cancel(id gat.JobID) {
	q.site.w.Logf("%s: job %s is cancelled", q.site.Name, id)
	q.end(q.job(id), byZorilla, gat.JobStatus{State: gat.Cancelled})
}

// list returns the status of the jobs that match.
func (q *queue) list(match func(*batchJob) bool) (list []gat.JobStatus) {
	q.site.w.locked(func() {
		for _, j := range q.jobs {
			if match(j) {
				status := j.status
				status.AtJobLimit = status.State == gat.Queued && j.node == nil && q.atJobLimit()
				list = append(list, status)
			}
		}
	})
	return list
}

// runHubCommand runs one of the scripts that [queueLogin.Grow] has returned.
func (q *queue) runHubCommand(cmd *exec.Cmd) error {
	script, err := io.ReadAll(cmd.Stdin)
	check(err)
	verb, file, _ := strings.Cut(string(script), " ")
	args := cmd.Args[slices.Index(cmd.Args, "--")+1:]

	switch verb {
	case "submit":
		if q.refuses(wire.RoleHub) {
			return errRefused
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		var spec gat.JobSpec
		check(json.Unmarshal(data, &spec))
		for range number(args[0]) {
			fmt.Fprintln(cmd.Stdout, q.submit(spec))
		}
	case "status":
		for _, status := range q.list(func(*batchJob) bool { return true }) {
			words := map[gat.State]string{gat.Queued: "queued", gat.Running: "running", gat.Cancelled: "cancelled"}
			if status.Suspended {
				words[gat.Running] = "suspended"
			}
			if status.AtJobLimit {
				words[gat.Queued] = wire.GrowLimited
			}
			fmt.Fprintln(cmd.Stdout, status.ID, cmp.Or(words[status.State], "done"))
		}
	case "cancel":
		for _, id := range args {
			q.cancel(gat.JobID(id))
		}
	}
	return nil
}

// A queueBackend logs in to the head node of a cluster.
type queueBackend struct{ sshBackend }

func (queueBackend) Schemes() []string { return []string{"batch+ssh"} }
func (queueBackend) Kind() gat.Kind    { return gat.Kind{Queue: "batch"} }

func (queueBackend) Support() gat.Support {
	return gat.Support{
		Fields: []gat.Field{gat.FieldCores, gat.FieldWalltime, gat.FieldWarning, gat.FieldInside},
		Ignored: []gat.Field{
			gat.FieldGPUs, gat.FieldMemory, gat.FieldDisk, gat.FieldMinWalltime, gat.FieldQueue,
			gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative,
		},
	}
}

func (b queueBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	head, err := b.sshBackend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	l := head.(*login)
	return queueLogin{l, l.machine.site.queue}, nil
}

// A queueLogin sends its jobs to the scheduler.
type queueLogin struct {
	*login
	queue *queue
}

func (l queueLogin) Head() gat.Login        { return l.login }
func (queueLogin) PollEvery() time.Duration { return pollInterval }

func (l queueLogin) Describe(ctx context.Context) (gat.QueueInfo, error) {
	nodes := l.queue.site.Nodes
	state := gat.QueueState{Name: "all", Default: true, Usable: true, MaxWalltime: maxWalltime, Nodes: len(nodes), Slots: len(nodes) * l.queue.cores, NodeCores: l.queue.cores}
	l.queue.site.w.locked(func() {
		if l.queue.fragments == 0 {
			state.FreeSlots = l.queue.freeNodes() * l.queue.cores
		}
	})
	return gat.QueueInfo{Scheduler: "Batch", Queues: []gat.QueueState{state}, Nodes: []string{nodes[0].Name}}, l.beginQuery(ctx, gat.OpDescribe)
}

func (l queueLogin) Submit(ctx context.Context, spec gat.JobSpec) (ids []gat.JobID, err error) {
	if err := l.beginQuery(ctx, gat.OpSubmit); err != nil {
		return nil, err
	}
	if l.queue.refuses(wire.RoleLauncher) {
		return nil, &gat.Error{Class: gat.Transient, Op: gat.OpSubmit, Err: errRefused}
	}
	if spec.Resources.Cores > l.queue.cores {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Key: "cores", Err: ErrNodesTooSmall}
	}

	for range max(spec.Count, 1) {
		ids = append(ids, l.queue.submit(spec))
	}
	return ids, nil
}

func (l queueLogin) Status(ctx context.Context, ids ...gat.JobID) (list []gat.JobStatus, err error) {
	if err := l.beginQuery(ctx, gat.OpStatus); err != nil {
		return nil, err
	}
	for _, id := range ids {
		list = append(list, l.queue.list(func(j *batchJob) bool { return j.status.ID == id })...)
	}
	return list, nil
}

func (l queueLogin) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	if err := l.beginQuery(ctx, gat.OpFindJobs); err != nil {
		return nil, err
	}
	return l.queue.list(func(j *batchJob) bool { return j.spec.Name == name && !j.status.State.Final() }), nil
}

func (l queueLogin) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.beginQuery(ctx, gat.OpCancel); err != nil {
		return err
	}
	for _, id := range ids {
		l.queue.cancel(id)
	}
	return nil
}

// Grow implements [gat.Grower].
func (queueLogin) Grow(_ context.Context, spec gat.JobSpec, file string) (gat.SubmitScripts, error) {
	script, err := json.Marshal(spec)
	return gat.SubmitScripts{Script: script, Submit: "submit " + file, Status: "status", Cancel: "cancel"}, err
}
