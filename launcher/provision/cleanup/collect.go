package cleanup

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A Download describes results that [Collect] has copied from a host.
type Download struct {
	Host    string // as in [Results]
	Dir     string // the directory on this machine
	Skipped int    // number of entries that were left out: special files, and links that point outside the results

	// Substitutes is the number of changes of name or form that this machine's file system needed. The files
	// [tree.ListName] list them.
	Substitutes int
}

// ErrGone reports that a host no longer has the results that were parked there. [Collect] returns it only once for them.
var ErrGone = errors.New("the results have expired or were removed")

// Collect downloads the [Results] of a run over its logins, into new directories in their output directories. If the
// run's session is no longer running, that includes the results of its other jobs. Collect removes the originals once the
// copies are synced, and terminates the instances that ran only for them. It continues after a host has failed, so it
// may return both downloads and an error.
func Collect(ctx context.Context, o Options, info record.RunInfo) ([]Download, error) {
	state, err := o.open()
	if err != nil {
		return nil, err
	}
	owner, err := state.Run(info.Owner())
	if err != nil {
		return nil, err
	}
	if owner.Running && info.Session != "" {
		return collectInSession(ctx, o, state, owner, info)
	}

	run, err := state.Adopt(info.Owner())
	if err != nil {
		return nil, err
	}
	defer run.Close()

	onlyParked := owner.Name != "" && record.Resumable(owner) // the finished workers belong to jobs that a launcher will take over
	c := &collector{
		inventory: inventoryOf(run.Ledger),
		ledger:    run.Ledger,
		run:       run,
		sync:      system.OrReal(o.System).SyncTrees,
		mayHold: func(m record.Resource) bool {
			return isParked(m) || m.Kind == record.KindDir && m.Confirmed && !onlyParked
		},
		forget: run.Ledger.Remove,
	}
	return c.collect(ctx, o)
}

// collectInSession downloads the parked results of an ended job of a running session. Only the session may write to its
// ledger.
func collectInSession(ctx context.Context, o Options, state *record.State, session, job record.RunInfo) ([]Download, error) {
	launcher, err := control.OpenRun(state, job.Session)
	if err != nil {
		return nil, err
	}
	if _, err := launcher.Status(ctx); err != nil {
		return nil, err
	}

	run, err := state.Adopt(job.Header.Run)
	if err != nil {
		return nil, err
	}
	defer run.Close()

	// The lock excludes a rerun, whose pilots could add results to a directory between its download and its removal.
	if err := os.MkdirAll(job.Header.Out, 0o777); err != nil {
		return nil, err
	}
	out, err := record.LockOut(job.Header.Out, disk.ProcessUmask())
	if err != nil {
		return nil, err
	}
	defer out.Close()

	ledger, err := session.ReadLedger()
	if err != nil {
		return nil, err
	}
	c := &collector{
		inventory: inventoryOf(ledger),
		ledger:    ledger,
		run:       run,
		sync:      system.OrReal(o.System).SyncTrees,
		mayHold:   func(m record.Resource) bool { return isParked(m) && m.Details.Out == job.Header.Out },
		forget:    func(seq int, how string) error { return launcher.ForgetResults(ctx, seq, how) },
	}
	return c.collect(ctx, o)
}

// A collector downloads the results of one run.
type collector struct {
	inventory
	ledger *record.Ledger // lists the results
	run    *record.Dir    // records the operations at the sites

	mayHold func(record.Resource) bool      // selects the directories that may contain results
	forget  func(seq int, how string) error // marks an entry of ledger as removed
	sync    func(paths ...string) error     // see [disk.SyncTrees]

	done []Download
}

func (c *collector) collect(ctx context.Context, o Options) ([]Download, error) {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(c.hosts)) {
		if err := c.site(ctx, o, name); err != nil {
			errs = append(errs, gat.AtSite(name, err))
		}
	}
	return c.done, errors.Join(errs...)
}

func (c *collector) site(ctx context.Context, o Options, name string) error {
	hosts := slices.DeleteFunc(c.hosts[name], func(p siteHost) bool { return !slices.ContainsFunc(c.made[p], c.mayHold) })
	if len(hosts) == 0 {
		return nil
	}
	if rents(c.ledger, name) {
		return c.cloud(ctx, o, name)
	}

	site, err := logIn(ctx, o, c.run, name, c.logins[name])
	if err != nil {
		return err
	}
	defer site.Close()

	for _, p := range hosts {
		err = errors.Join(err, c.host(ctx, site, p))
	}
	return err
}

func (c *collector) host(ctx context.Context, site *gat.Site, p siteHost) error {
	h := &host.Host{Name: p.site, Behind: p.host, Gat: site}
	if site.Kind().Queue != "" {
		h.Gat = site.Head()
		defer h.Gat.Close()
	}
	leave, err := reach(ctx, c.run, site, h)
	if err != nil {
		return err
	}
	defer leave()

	for _, m := range c.made[p] {
		if c.mayHold(m) {
			err = errors.Join(err, c.download(ctx, h, m))
		}
	}
	return err
}

// download moves the results in one directory of a host to this machine.
func (c *collector) download(ctx context.Context, h *host.Host, m record.Resource) error {
	files := filesOf(h, m.Local)
	dir := sessionDir(parentOf(m.Details.Path, m.Local), c.run)
	prefix := sessiondir.FinishedPrefix
	if isParked(m) {
		dir = parkedDir(m)
		prefix = ""
	}
	names, err := files.subdirs(ctx, dir, prefix)
	if err != nil {
		return err
	}

	if len(names) > 0 {
		d := Download{Host: h.Name}
		out := cmp.Or(m.Details.Out, c.run.Ledger.Header().Out, ".")
		if err := c.fetch(ctx, files, &d, dir, names, out); err != nil {
			return fmt.Errorf("cannot download the results in %s, so they remain on the host: %w", dir.Path(), err)
		}
		c.done = append(c.done, d)
	}

	if !isParked(m) {
		if len(names) == 0 {
			return nil
		}
		return files.remove(ctx, dir, names...)
	}
	if err := removeParked(ctx, files, dir); err != nil {
		return err
	}
	if len(names) == 0 {
		return errors.Join(fmt.Errorf("%s: %w", dir.Path(), ErrGone), c.forget(m.Seq, "expired or removed"))
	}
	return c.forget(m.Seq, "downloaded")
}

// fetch copies the named subdirectories of from, which may be links, to a new directory in out. If it
// returns nil, the copy has been synced to disk.
func (c *collector) fetch(ctx context.Context, files hostFiles, r *Download, from host.Dir, names []string, out string) (err error) {
	if err := os.MkdirAll(out, 0o777); err != nil {
		return err
	}

	dir, err := os.MkdirTemp(out, "fetched-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			disk.Remove(dir) //nolint:errcheck // the host still has the results
		}
	}()

	err = files.archive(ctx, from, names, func(archive io.Reader) error {
		skipped, substitutes, err := extract(archive, dir)
		r.Skipped, r.Substitutes = skipped, len(substitutes)
		return err
	})
	if err != nil {
		return err
	}

	r.Dir = dir
	return c.sync(dir)
}

// entryCost is the number of bytes that each entry of an archive is assumed to take besides its content.
const entryCost = 4096

// extract unpacks a tar archive from an untrusted host. It writes only below dir, and returns
// [disk.ErrFull] if the archive exceeds the free disk space. It skips special files and links that point
// outside dir, and returns their number.
func extract(archive io.Reader, dir string) (skipped int, _ []tree.Substitute, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, nil, err
	}
	defer root.Close()
	w := &tree.Writer{Root: root, Policy: tree.ResultPolicy(disk.ProcessUmask()), Skipped: func(*wire.File) { skipped++ }}
	defer w.Close()

	free, err := disk.Free(dir)
	if err != nil {
		return 0, nil, err
	}
	reserve := func(size int64) error {
		if size > free-entryCost {
			return disk.ErrFull
		}
		free -= entryCost + max(size, 0)
		return nil
	}

	regular := make(map[string]wire.File)
	for entries := tar.NewReader(archive); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return skipped, nil, err
		}
		if err := reserve(h.Size); err != nil {
			return skipped, nil, err
		}

		f, ok := fileOf(h, regular)
		switch {
		case !wire.ValidPath(f.Path):
			return skipped, nil, fmt.Errorf("%w: the archive has an entry with the path %.200q", wire.ErrInvalid, h.Name)
		case !ok:
			skipped++
			continue
		}

		e, err := w.Add(&f, h.ModTime.UnixNano())
		if e != nil {
			err = w.Write(e, func(out *os.File) error {
				_, err := io.Copy(out, entries)
				return err
			})
		}
		if err != nil {
			return skipped, nil, err
		}
	}

	err = w.Flush(func(e *tree.Entry, original string) error {
		if err := reserve(e.File.Size); err != nil {
			return err
		}
		return w.Copy(e, original)
	})
	if err == nil {
		err = w.Finish()
	}
	return skipped, w.Substitutes(), err
}

// fileOf converts an entry of an archive, and reports whether it can be created. It adds a regular file to the
// map regular, in which later hard links find it.
func fileOf(h *tar.Header, regular map[string]wire.File) (f wire.File, ok bool) {
	f = wire.File{Path: path.Clean(h.Name), Mode: uint32(h.FileInfo().Mode().Perm())}
	switch h.Typeflag {
	case tar.TypeDir:
		f.Mode |= wire.ModeDir
	case tar.TypeSymlink:
		f.Mode, f.Link = wire.ModeLink, h.Linkname
	case tar.TypeReg:
		f.Size, f.Inode = h.Size, uint32(len(regular)+1)
		regular[f.Path] = f
	case tar.TypeLink:
		original, ok := regular[path.Clean(h.Linkname)]
		f.Size, f.Inode = original.Size, original.Inode
		return f, ok
	default:
		return f, false
	}
	return f, true
}
