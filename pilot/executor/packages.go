package executor

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// installs tracks the installed packages of a pilot's jobs. The first worker of a job installs them in its
// slot, while the other workers wait.
type installs struct {
	store   *install.Store
	timeout time.Duration // timeout for one installation
	minFree int64         // bytes that an installation must leave free on the disk
	// request asks the job's primary for the file set with the packages. Outside tests it is
	// (*attempt).askForPackages.
	request func(t *attempt, ctx context.Context, want *wire.PackagesWanted) (staging.Name, error)
	// report sends the list of an installed layer to the launcher. Outside tests it is (*attempt).sendInventory.
	report func(t *attempt, ctx context.Context, r inventory.Report, list inventory.List) error

	mu   sync.Mutex
	jobs map[wire.JobID]*installation
}

// installation is the state of one job's packages.
type installation struct {
	lock    chan struct{}    // semaphore, held by the attempt that installs
	layers  []layer          // the layers that are ready; nil until all are
	places  []*install.Place // the locked directories of the layers
	bytes   int64            // the size of the layers and the image; constant once layers is set
	err     error            // why the packages cannot be installed on this host
	primary wire.NodeID      // the job's primary when err occurred; another primary may have the packages

	image       *jobImage        // nil until the job's image is ready
	imageReport inventory.Report // zero until the job's image is ready
	qemu        string           // path of the QEMU that the launcher has sent; empty until it is installed

	reported <-chan struct{} // closed when the launcher has the lists of the layers; nil until they are being sent
	asked    atomic.Bool     // a worker has begun [reportComplete]
}

// A layer is a [wire.Layer] that is ready for use on this host.
type layer struct {
	env   []string // variables that activate the layer; see [install.Environ]
	links []wire.Link
	dir   string // the directory with the installed files; empty for a layer that is used in place

	report    inventory.Report // zero for a layer that is used in place
	packages  inventory.List
	libraries []string // see [install.Place.Libraries]

	fallback bool     // the layer supplies something that the host lacks; see [wire.Needs]
	ifFailed []string // warnings for a worker or task that fails, such as why a fallback could not be installed
}

// release unlocks the directories of the layers.
func (i *installation) release() {
	for _, place := range i.places {
		place.Close()
	}
	i.places = nil
}

// acquire waits until no other attempt installs for the job.
func (i *installation) acquire(ctx context.Context) (unlock func(), err error) {
	select {
	case i.lock <- struct{}{}:
		return func() { <-i.lock }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (inst *installs) of(job wire.JobID) *installation {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	if inst.jobs == nil {
		inst.jobs = make(map[wire.JobID]*installation)
	}
	i := inst.jobs[job]
	if i == nil {
		i = &installation{lock: make(chan struct{}, 1)}
		inst.jobs[job] = i
	}
	return i
}

// drop releases the packages of a job whose workers have ended.
func (inst *installs) drop(job wire.JobID) {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	if i := inst.jobs[job]; i != nil {
		i.release()
	}
	delete(inst.jobs, job)
}

// close releases the packages of all jobs.
func (inst *installs) close() {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	for _, i := range inst.jobs {
		i.release()
	}
	clear(inst.jobs)
}

// An installer installs layers for an attempt. The commands of an installation run in the worker's sandbox and image.
type installer struct {
	*attempt
	in *enclosure
}

func newInstaller(worker *enclosure) installer {
	return installer{worker.attempt, worker.forInstaller()}
}

// installPackages installs the job's packages, and makes the links by which programs find them in
// the worker's directory. The packages remain until the job is dropped.
func installPackages(ctx context.Context, w *workerSettings, l *launch) (_ func(), err error) {
	if w.layers, err = newInstaller(&l.enclosure).packages(ctx); err != nil {
		return nil, err
	}
	if store := l.x.installs.store; w.layers != nil && store.Strict {
		if size := l.x.installs.of(l.attempt.start.Key.Job).bytes; size > store.MaxBytes {
			text := fmt.Sprintf("the packages take %s, but the cache of site %s holds %s, so the next run installs them again",
				bytesize.Format(size), l.x.Site, bytesize.Format(store.MaxBytes))
			l.warn(hint.Add(text, `raise the size in the site's key "cache"`))
		}
	}

	for _, layer := range w.layers {
		l.expose(layer.dir, readOnly)
		if len(layer.ifFailed) > 0 {
			w.reviews = append(w.reviews, layer.review)
		}
	}
	return nil, nil
}

// review returns the layer's warnings about a worker or task that has exited.
func (l layer) review(exit wire.Exit, _ *taskStream) []string {
	if exit.Reason != wire.ExitProgram || exit.OK() {
		return nil
	}
	return l.ifFailed
}

// linkPackages creates the links by which a worker's directory leads to its packages, unless those are mounted there.
func linkPackages(_ context.Context, w workerSettings, _ *launch) (func(), error) {
	view := w.dir.View()
	for _, layer := range w.layers {
		for _, link := range layer.links {
			if view != nil && slices.Contains(view.Kept, link.Path) {
				continue
			}
			if err := w.inputs.addLink(w.dir.Root(), link); err != nil && !errors.Is(err, fs.ErrExist) {
				return nil, fmt.Errorf("link packages into the working directory: %w", err)
			}
		}
	}
	return nil, nil
}

// createLink creates a link in root, unless one of the job's files has its path.
func createLink(root *os.Root, link wire.Link) error {
	if err := replaceWithLink(root, link); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// replaceWithLink creates a link in root. It replaces another link, or the empty placeholder directory that the job's
// files may have there.
func replaceWithLink(root *os.Root, link wire.Link) error {
	if info, err := root.Lstat(link.Path); err == nil && !info.Mode().IsRegular() {
		_ = root.Remove(link.Path)
	}
	if err := root.MkdirAll(filepath.Dir(link.Path), 0o777); err != nil {
		return err
	}
	return root.Symlink(link.Target, link.Path)
}

// activatePackages adds the job's packages to the environment.
func activatePackages(_ context.Context, w workerSettings, l *launch) (func(), error) {
	if dirs := userDirs(w, l, "PATH"); len(dirs) > 0 { // the programs of --input hide the host's, but not the packages'
		l.spec.Env = mergeEnv(l.spec.Env, []string{"PATH=" + joinDistinct(append(dirs, searchPathOf(l.spec.Env, "PATH")...))})
	}
	for _, layer := range w.layers {
		env := layer.env
		if l.plan.Root.IsIsolated() && layer.dir != "" { // the layer is read-only, because other jobs use it too
			env = install.MoveCache(env, layer.dir, filepath.Join(w.tempDir, "packages-cache"))
		}
		l.spec.Env = install.Environ(l.spec.Env, env)
	}
	hasPackages := slices.ContainsFunc(w.layers, func(l layer) bool { return !l.fallback })
	if s := w.submitted(); s != nil && s.Environment != "" && !hasPackages { // the host has the Python environment itself
		l.spec.Env = install.Environ(l.spec.Env, []string{"PATH=" + s.Environment + "/bin:{PATH}"})
	}
	return nil, setSearchPaths(w, l)
}

// packages returns the layers that the attempt's job uses on this host. The job's first worker installs
// them, while the others wait.
func (inst installer) packages(ctx context.Context) ([]layer, error) {
	if len(inst.start.Program.Packages) == 0 {
		return nil, nil
	}

	i := inst.x.installs.of(inst.start.Key.Job)
	unlock, err := i.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	defer inst.reportLayers(i)

	if i.layers == nil {
		err = inst.installOnce(ctx, i, "install packages", func() (err error) {
			i.layers, err = inst.installLayers(ctx, i)
			return err
		})
	}
	return i.layers, err
}

// installOnce calls install, unless an installation for the job has failed under its current primary. The text
// doing describes the step in errors. The caller must hold i.lock.
func (a *attempt) installOnce(ctx context.Context, i *installation, doing string, install func() error) error {
	if i.err != nil && i.primary == a.primary().Source {
		return i.err
	}

	i.primary = a.primary().Source
	i.err = nil
	err := install()
	if err == nil {
		return nil
	}

	if _, ok := errors.AsType[unfitError](err); !ok {
		err = fmt.Errorf("%s: %w", doing, err)
	}
	if ctx.Err() == nil && !isLostConnection(err) {
		err = unfit(err) // the installation is not repeated for this job
		i.err = err
	}
	if i.image == nil { // other attempts may still use the image, which is released with the job
		i.release()
	}
	return err
}

// installLayers installs the layers that this host needs, and adds their directories to i. The result is not
// nil if it succeeds.
func (inst installer) installLayers(ctx context.Context, i *installation) ([]layer, error) {
	layers := []layer{}
	for _, wanted := range inst.start.Program.Packages {
		switch {
		case !wanted.UsedAt(inst.x.Site), wanted.Image != "", suppliesQEMU(wanted): // the site does not use the layer, or the driver installs it
		case wanted.Needs != nil:
			supplied, err := inst.installFallback(ctx, i, &wanted, layers)
			if err != nil {
				return nil, err
			}
			layers = append(layers, supplied)
		case wanted.Name.IsZero():
			layers = append(layers, layer{env: wanted.Env, links: wanted.Links})
		default:
			report := inventory.Report{Job: inst.start.Key.Job, Layer: wanted.Name, Platform: inst.in.platform()}
			place, err := inst.install(ctx, &report, nil)
			if err != nil {
				return nil, err
			}

			i.places = append(i.places, place)
			installed := layer{env: place.Env(), dir: place.Dir(), report: report, packages: place.Packages(), libraries: place.Libraries()}
			for path, target := range place.Links() {
				installed.links = append(installed.links, wire.Link{Path: path, Target: target})
			}
			layers = append(layers, installed)
		}
	}

	for _, place := range i.places {
		i.bytes += place.Bytes()
	}
	return layers, nil
}

// install installs the layer that the report names, unless this host has it already. It sets report.Took.
// For a fallback, lacks lists the items to install.
func (inst installer) install(ctx context.Context, report *inventory.Report, lacks []string) (_ *install.Place, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, inst.x.installs.timeout, fmt.Errorf("timed out after %v", inst.x.installs.timeout))
	defer cancel()

	name := install.NameOf(variantOf(report.Layer, append(inst.imageVariant(), lacks...)), report.Platform)
	if in := inst.imageInput(report.Layer); in != nil {
		// The site chooses the stamp, so it must only select among the versions of its own image.
		version := fmt.Sprintf("%x", in.Stamp.Digest[:])
		name = install.NameOf(variantOf(report.Layer, []string{in.String(), version}), report.Platform)
	}

	layer := *report // the timer must not share the report
	slow := time.AfterFunc(shortWait, func() {
		if inst.x.installs.store.Installing(name) {
			inst.reportWaiting(ctx, layer)
		}
	})
	place, err := inst.x.installs.store.Open(ctx, name)
	slow.Stop()
	if err != nil || place.Ready() {
		return place, err
	}

	began := time.Now()
	defer func() {
		report.Took = time.Since(began)
		if err != nil {
			err = errors.Join(err, place.Close())
		}
	}()

	want := &wire.PackagesWanted{Job: report.Job, Layer: report.Layer, Platform: report.Platform, Lacks: slices.Clone(lacks)}
	for {
		err := inst.installSet(ctx, place, want)
		lacking, ok := errors.AsType[*install.LackingError](err)
		if !ok || len(want.Lacks) == wire.MaxLacks || slices.Contains(want.Lacks, lacking.What) {
			return place, err
		}
		want.Lacks = append(want.Lacks, lacking.What)
	}
}

// variantOf returns the name under which a host caches the listed items of a layer. No items means the whole
// layer.
func variantOf(layer wire.Digest, lacks []string) wire.Digest {
	if len(lacks) == 0 {
		return layer
	}
	return sha256.Sum256(fmt.Appendf(layer[:], "%q", lacks))
}

// obtainSet requests and downloads the file set that answers want. A new launcher has that set only after a request, so
// obtainSet begins again if the launcher is replaced. See TestPackagesFromNewLauncher.
func (inst installer) obtainSet(ctx context.Context, want *wire.PackagesWanted) (staging.Name, error) {
	for {
		launcher := inst.primary().Launcher
		set, err := inst.x.installs.request(inst.attempt, ctx, want)
		if err != nil {
			return set, err
		}

		open := inst.x.files.openUnless(func() bool { return inst.primary().Launcher != launcher })
		if err := inst.fetchSet(ctx, want, set, open); !errors.Is(err, errNewPrimary) {
			return set, err
		}
	}
}

// fetchSet downloads the file set that answers want. A fallback comes from the site's hub, if that has fetched it while
// the pilots were queued.
func (inst installer) fetchSet(ctx context.Context, want *wire.PackagesWanted, set staging.Name, openPrimary opener) error {
	x := inst.x
	f := core.Fetch{Job: want.Job, Root: set.Root, Times: set.Times}

	if hub, ok := inst.hubWithFallback(ctx, want, set); ok {
		open := func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			s, err := x.files.open(ctx, holder)
			if err != nil {
				return nil, staging.Fatal(err) // do not wait for a hub that may have died
			}
			return s, nil
		}
		f.From = []wire.NodeID{hub}
		fetch := x.files.expectOver(x.Agent.Context(), f, open)
		if err := fetch(); err == nil || errors.Is(err, context.Canceled) {
			return err
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	current := inst.primary()
	f.From = []wire.NodeID{current.Source}
	if !current.Managed() { // only a launcher can coordinate a peer-to-peer download
		f.Swarm = inst.start.Program.Swarm
	}
	return x.files.expectOver(x.Agent.Context(), f, openPrimary)()
}

// hubWithFallback returns the site's hub if it has the set of a fallback. It waits for a download that the hub has
// begun, so that the files enter the site only once.
func (inst installer) hubWithFallback(ctx context.Context, want *wire.PackagesWanted, set staging.Name) (_ wire.NodeID, ok bool) {
	if len(want.Lacks) == 0 || inst.x.Hub == nil {
		return wire.NodeID{}, false
	}
	hub := inst.x.Hub()
	if hub.IsZero() {
		return wire.NodeID{}, false
	}

	cached, err := awaitSet(ctx, 0, wire.StreamPackages, func() (io.ReadCloser, error) {
		return transport.Send(ctx, inst.x.Agent, hub, wire.StreamPackages, want)
	})
	return hub, err == nil && cached.Root == set.Root
}

// installSet downloads the package files that the launcher provides for this host, and installs them.
func (inst installer) installSet(ctx context.Context, place *install.Place, want *wire.PackagesWanted) error {
	set, err := inst.obtainSet(ctx, want)
	if err != nil {
		return err
	}
	inst.x.files.addToCache(want.Job) // after a change of the packages, only the new ones are downloaded

	slot := inst.start.Slots[0]
	id := fmt.Sprintf("packages-%s-%.8s-%d", want.Job.Short(), want.Layer, len(want.Lacks))
	workDir, err := inst.x.supervisor.NewWorkDir(slot, id)
	if err != nil {
		return err
	}
	defer workDir.Remove() //nolint:errcheck // the supervisor retries and reports the error

	materialize := staging.Materialize
	if first := inst.start.Program.Packages[0]; first.Image != "" && first.Name == want.Layer {
		materialize = staging.MaterializeReadOnly // saves the disk space for a copy
	}
	if err := materialize(ctx, set, inst.x.files.store, workDir.Root()); err != nil {
		return err
	}

	in := *inst.in
	for _, earlier := range inst.x.installs.of(inst.start.Key.Job).places {
		in.expose(earlier.Dir(), readOnly)
	}
	in.expose(workDir.Path(), readWrite)
	if image := inst.imageInput(want.Layer); image != nil {
		if err := image.link(ctx, workDir.Root(), replaceWithLink); err != nil {
			return err
		}
		in.expose(image.file, readOnly)
	}

	data, err := disk.ReadSmall(disk.FS{Dir: workDir.Root()}, install.RecipeName)
	if err != nil {
		return err
	}
	recipe, err := install.ReadRecipe(data)
	if err != nil {
		return err
	}

	env, err := in.baseEnvironment(ctx)
	if err != nil {
		return err
	}
	// The installers' temporary files are removed with workDir.
	env = install.Environ(env, []string{"TMPDIR=" + workDir.Path(), "TMP=" + workDir.Path(), "TEMP=" + workDir.Path()})
	if in.plan.Root.IsIsolated() {
		env = install.Environ(env, []string{"HOME=" + workDir.Path()})
	}

	return place.Install(ctx, recipe, workDir.Path(), func(ctx context.Context, argv, more []string) error {
		in.expose(place.Dir(), readWrite) // Install has just created it
		if argv[0] != install.Pilot && install.LacksLocks(workDir.Root()) {
			argv = append([]string{install.Pilot, install.NoLocksCommand}, argv...)
		}

		spec := process.Spec{Slot: slot, ID: id, Argv: argv, Env: install.Environ(env, more)}
		if argv[0] == install.Pilot {
			spec.Program = inst.x.Program
			spec.Argv = append([]string{inst.x.Name}, argv[1:]...)
		}
		if argv[0] == install.Pilot && in.plan.Root.IsIsolated() {
			var err error
			if spec.Argv[0], err = in.pilotFile(); err != nil {
				return err
			}
		}
		return inst.runStep(ctx, &in, spec, place.Tree())
	})
}

// imageVariant returns the items that distinguish packages in an image from the same packages on the host, on
// whose interpreter those may depend.
func (inst installer) imageVariant() []string {
	if image := inst.in.system.image; image != nil {
		return []string{image.dir}
	}
	return nil
}

// servePlatform answers the launcher's request for the platform tag of this host.
func servePlatform(context.Context, transport.Peer, *struct{}) *string {
	return new(install.Platform())
}

// askForPackages asks the job's primary for the packages of this host's platform.
func (a *attempt) askForPackages(ctx context.Context, want *wire.PackagesWanted) (staging.Name, error) {
	return a.askForSet(ctx, wire.StreamPackages, want)
}

// askForSet requests a file set from the job's primary, which may change meanwhile.
func (a *attempt) askForSet(ctx context.Context, kind wire.StreamKind, request any) (staging.Name, error) {
	return awaitSet(ctx, a.x.Patience, kind, func() (io.ReadCloser, error) {
		source := a.primary().Source
		if source.IsZero() {
			return nil, errors.New("it is away, and no other node of this site has the files")
		}
		return transport.Send(ctx, a.x.Agent, source, kind, request)
	})
}

// awaitSet calls send to request a file set, and reads the replies. While the primary builds the set, its replies
// have Wait set. After a lost connection awaitSet repeats the request, until the primary has been unreachable
// for the time patience.
func awaitSet(ctx context.Context, patience time.Duration, kind wire.StreamKind, send func() (io.ReadCloser, error)) (staging.Name, error) {
	lastReply := time.Now()
	ask := func() (*wire.Packages, error) {
		s, err := send()
		if err != nil {
			return nil, err
		}
		defer s.Close()

		for {
			answer, err := transport.Receive[wire.Packages](ctx, s, kind)
			if err != nil || answer.Error != "" || !answer.Wait {
				return answer, err
			}
			lastReply = time.Now()
		}
	}

	retry := backoff.Policy{First: 100 * time.Millisecond, Max: 5 * time.Second}
	for pause := retry.First; ; pause = retry.Next(pause) {
		answer, err := ask()
		switch {
		case ctx.Err() != nil:
			return staging.Name{}, context.Cause(ctx)
		case err == nil && answer.Error != "":
			return staging.Name{}, errors.New(answer.Error)
		case err == nil:
			return staging.Name{Root: answer.Root, Times: answer.Times}, nil
		}

		if time.Since(lastReply) >= patience || !backoff.Sleep(ctx, pause) {
			return staging.Name{}, fmt.Errorf("%w: %w", errNoReply, err)
		}
	}
}

// installDiskCheckInterval is the interval between checks of the free disk space during an installation.
const installDiskCheckInterval = time.Second

// errDiskFull stops an installation that would leave too little free disk space.
var errDiskFull = errors.New("the disk is almost full")

// checkDisk returns an error that matches errDiskFull if the disk of the directory tree has too little space.
func (inst *installs) checkDisk(tree string) error {
	free, err := disk.Free(tree)
	if err != nil || free >= inst.minFree {
		return nil
	}
	return fmt.Errorf("%w: %s has %s free", errDiskFull, inst.store.Dir, bytesize.Format(free))
}

// runStep runs one command of a package installation in the worker's slot. If the command fails, the error
// includes the end of its output.
func (inst installer) runStep(ctx context.Context, in *enclosure, spec process.Spec, tree string) error {
	p, err := in.startProcess(ctx, spec)
	if err != nil {
		return err
	}

	var out [2]outputTail
	var reading sync.WaitGroup
	for i, f := range []io.ReadCloser{p.Stdout, p.Stderr} {
		reading.Go(func() {
			io.Copy(&out[i], f) //nolint:errcheck // partial output is enough
			f.Close()
		})
	}

	diskCheck := time.NewTicker(installDiskCheckInterval)
	defer diskCheck.Stop()
	var cause error
	for ended := false; !ended; {
		select {
		case <-p.Done():
			ended = true
		case <-ctx.Done():
			cause = context.Cause(ctx)
			p.Kill(0)
			<-p.Done()
			ended = true
		case <-diskCheck.C:
			if err := inst.x.installs.checkDisk(tree); err != nil && cause == nil {
				cause = err
				p.Kill(0)
			}
		}
	}

	reading.Wait()
	exit := in.wait(p)
	if cause == nil && !exit.Success() { // an installer may fail on a full disk before the next check
		cause = inst.x.installs.checkDisk(tree)
	}

	if errors.Is(cause, errDiskFull) {
		key := "scratch"
		if inst.x.installs.store.Strict {
			key = "cache"
		}
		return hint.Errorf(cause, "free some space, or choose another disk with --set %s.%s=DIR (on your own machine, with XDG_CACHE_HOME=DIR)", inst.x.Site, key)
	}
	if cause != nil {
		return fmt.Errorf("run %s: %w", spec.Argv[0], cause)
	}
	if exit.Success() {
		return nil
	}
	if spec.Program == inst.x.Program && len(out[1].text) > 0 && exit.Code == 1 { // the pilot has printed a message for the user
		return errors.New(strings.TrimSpace(string(out[1].text)))
	}

	output := out[1].String()
	if output == "" {
		output = out[0].String()
	}
	return fmt.Errorf("%s: %v: %s", spec.Argv[0], exit, output)
}

// outputTail is a writer that retains only the end of a command's output.
type outputTail struct{ text []byte }

func (t *outputTail) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	if over := len(t.text) - wire.MaxReason/2; over > 0 {
		t.text = append(t.text[:0], t.text[over:]...)
	}
	return len(p), nil
}

func (t *outputTail) String() string { return strings.Join(strings.Fields(string(t.text)), " ") }
