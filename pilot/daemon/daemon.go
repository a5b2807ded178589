package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	minThreads     = 24             // number of threads that a daemon with one worker needs
	lowestPriority = 19             // the nice value on a host that is shared with other users
	touchInterval  = 12 * time.Hour // interval for updating file times, because hosts delete scratch files after several days
)

// A Process describes the process in which a hub or pilot runs.
type Process struct {
	System     system.System
	PolicyFile string // the path of the administrator's policy; the file need not exist
	Name       string // argv[0]
	Program    string // a path by which the process can execute its own binary

	// Abort ends the process at once, and may be nil. It is called if the session's directory is gone. An orderly exit
	// would read and remove files at paths that another user may now control.
	Abort func(error)
}

// Run runs the hub or pilot that rec describes, until it leaves its session. It is not for guests.
func (p Process) Run(ctx context.Context, rec *boot.Record) error { return p.runDaemon(ctx, rec, nil) }

// A daemon is the pilot or hub process on a host. It owns the session directory and the log, and
// runs one [node].
type daemon struct {
	system  system.System
	boot    *boot.Record
	self    string // argv[0]
	program string // a path by which this process can execute its own binary
	started time.Time
	signals signals
	owner   *owner // nil unless the host is a guest

	allocation  allocation
	permit      *permit
	env         *executor.Environment // the environment in which workers run; nil on a hub
	cache       *siteCache            // nil unless the site retains packages and files for later runs
	loadMonitor *loadMonitor          // nil unless the pilot yields to other users of the host

	dir  *sessiondir.Dir
	file *logFile
	log  *slog.Logger

	agent        *agent.Agent
	ep           *transport.Endpoint
	bandwidth    *throttle.Throttle // limits all connections of a guest; nil if there is no such limit
	hubs         hubList
	unresponsive chan struct{} // signals that the current hub has stopped answering
}

// runDaemon prepares the host, runs the node, and removes the session directory afterwards. The owner is
// nil unless the host is a guest.
func (p Process) runDaemon(ctx context.Context, boot *boot.Record, owner *owner) (err error) {
	began := time.Now()
	signals, release := catchSignals(p.System)
	defer release()
	alloc := allocationOf(p.System.Getenv)
	coexistence := startLoadMonitor(boot, alloc)

	permit, err := acquirePermit(boot, p.PolicyFile)
	if denial, ok := errors.AsType[*policy.Denial](err); ok && alloc.inJob() {
		reportDenial(ctx, p.System, boot, alloc, denial.Host, denial) //nolint:errcheck // the exit status also reports the failure
	}
	if err != nil {
		return err
	}
	defer permit.release()

	if err := process.CheckProcessLimit(minThreads); err != nil {
		return err
	}

	var env *executor.Environment
	if boot.Role == wire.RolePilot {
		env, err = executor.FindEnvironment(ctx, boot, alloc.inJob())
		if err == nil {
			defer env.End()
			if alloc.inJob() { // outside a batch job, GPUs and programs are checked later, while the node joins the session
				err = alloc.check(ctx, boot, env)
			}
		}
		if err != nil {
			if alloc.inJob() {
				reportDenial(ctx, p.System, boot, alloc, "", err) //nolint:errcheck // the exit status also reports the failure
			}
			return err
		}
	}

	nice := boot.Nice
	if permit.cores > 0 && !alloc.inJob() {
		nice = lowestPriority // a CPU limit in the policy implies that other users share the host
	}
	if nice != 0 {
		renice(nice) //nolint:errcheck // lowering the priority is best effort
	}

	found := boot.Base == ""
	if found {
		places := []string{boot.Scratch}
		if boot.Scratch == "" {
			places = sessiondir.ScratchPlaces(p.System.Getenv)
		}
		here := *boot
		if here.Base, err = sessiondir.FindBase(ctx, places); err != nil {
			return err
		}
		if here.Socket != "" {
			here.Socket = fmt.Sprintf("%s-%d", here.Socket, os.Getpid()) // other pilots on this host may share the boot file
		}
		boot = &here
	}

	name := boot.Session
	if boot.Guest != nil {
		// The inviter must not choose the directory, which could be that of one of the owner's own sessions.
		name = wire.SessionID(strings.ToLower(rand.Text()[:len(name)]))
	}
	dir, err := sessiondir.Enter(boot.Base, name)
	if err != nil {
		return err
	}

	dir.OnGone = p.Abort

	stopReaper := func() {}
	defer func() {
		err = errors.Join(err, dir.Leave())
		stopReaper()
	}()

	if found {
		if stopReaper, err = sessiondir.StartReaper(p.Program, p.Name, dir); err != nil {
			stopReaper = func() {}
			return fmt.Errorf("start the cleanup process: %w", err)
		}
		// Other processes find our socket through our current directory.
		if err := os.Chdir(dir.Path); err != nil {
			return err
		}
		defer os.Chdir("/") //nolint:errcheck // the root directory always exists
	}

	mark, err := dir.WritePIDFile()
	if err != nil {
		return err
	}
	defer os.Remove(mark)

	file, err := openLog(dir.Own("log"))
	if err != nil {
		return fmt.Errorf("open the agent's log file: %w", err)
	}
	defer file.Close()

	d := &daemon{
		system:       p.System,
		boot:         boot,
		self:         p.Name,
		program:      p.Program,
		started:      began,
		signals:      signals,
		owner:        owner,
		allocation:   alloc,
		permit:       permit,
		env:          env,
		loadMonitor:  coexistence,
		dir:          dir,
		file:         file,
		log:          newLogger(file, boot.Verbose),
		hubs:         hubList{initial: boot.Hubs, file: boot.HubsFile},
		unresponsive: make(chan struct{}, 1),
	}
	if boot.Guest != nil {
		d.bandwidth = throttle.New(throttle.Limits{Bandwidth: boot.Guest.Bandwidth}, ctx.Done())
	} else if d.cache, err = openCache(ctx, boot, found); err != nil {
		d.log.Warn("continuing without the site's cache", "error", err)
	}
	return d.run(ctx, p.PolicyFile)
}

// run runs the node and, concurrently, the host's housekeeping.
func (d *daemon) run(ctx context.Context, policyFile string) error {
	d.log.Info("agent starts", "version", version(), "role", d.boot.Role, "site", d.boot.Site, "session", d.boot.Session, "pid", os.Getpid(), "base", d.boot.Base, "job", d.allocation.job)
	d.agent = agent.New(d.system, nil, d.log)
	housekeeping, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { d.touchFiles(housekeeping) })
	wg.Go(func() { d.watchDir(housekeeping) })
	wg.Go(func() { d.watchPolicy(housekeeping, policyFile) })
	err := d.runNode(ctx)
	stop()
	wg.Wait()
	if err != nil {
		d.log.Error("agent failed", "error", err)
	}
	return err
}

// removeStale removes the processes and files that killed daemons have left on this host.
func (d *daemon) removeStale(ctx context.Context) {
	workers, workersErr := process.RemoveStale(filepath.Join(d.dir.Path, sessiondir.LockName))
	sessions, sessionsErr := sessiondir.RemoveStale(ctx, d.boot.Base)
	removed := append(sessions, workers...)
	if err := errors.Join(workersErr, sessionsErr); err != nil || len(removed) > 0 {
		d.log.Info("cleaned up after killed agents", "removed", removed, "error", err)
	}
}

// dirCheckInterval is how often an agent checks that the path of the session's directory is still private.
const dirCheckInterval = 10 * time.Second

// watchDir checks the session's directory periodically; see [Process.Abort].
func (d *daemon) watchDir(ctx context.Context) {
	for backoff.Sleep(ctx, dirCheckInterval) {
		if d.dir.Check() != nil {
			return
		}
	}
}

// touchFiles periodically updates the times of the session's files, so that the host does not
// remove them as unused.
func (d *daemon) touchFiles(ctx context.Context) {
	for backoff.Sleep(ctx, touchInterval) {
		disk.Freshen(ctx, d.dir.Path)
	}
}
