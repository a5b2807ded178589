package cleanup

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Results describes results of which a host has the only copy: results that a pilot stored there (parked)
// because it could not deliver them, or the output files of workers that ended after their launcher had
// died.
type Results struct {
	Run   string    `json:"run"`
	Host  string    `json:"host"`           // SITE, or SITE/HOST for a host behind the site's login host
	Path  string    `json:"path"`           // directory on the host
	Until time.Time `json:"until,omitzero"` // when the host removes the results; zero if unknown

	Action  Action `json:"action"`            // the action that [Run] took
	Fetched string `json:"fetched,omitempty"` // the directory on this machine, after [Fetch]
	Skipped int    `json:"skipped,omitempty"` // number of entries that were not fetched: special files, and links that point outside the results

	// Substitutes is the number of changes of name or form that this machine's file system needed. The files
	// [tree.ListName] list them.
	Substitutes int `json:"substitutes,omitempty"`
}

// An Action is what [Run] does with [Results].
type Action int

// The actions.
const (
	Keep    Action = iota // leave the results on the host
	Fetch                 // copy the results to the run's output directory, then remove them from the host
	Discard               // remove the results from the host
)

// MarshalText returns "keep", "fetch" or "discard".
func (a Action) MarshalText() ([]byte, error) {
	return []byte([...]string{Keep: "keep", Fetch: "fetch", Discard: "discard"}[a]), nil
}

// errKept reports that a host is not cleaned, because its results are to be kept.
var errKept = errors.New("the host has results that were not fetched")

// A rescue fetches, keeps or discards the results of which one host has the only copy, and records each
// action.
type rescue struct {
	Options
	run   *record.Dir
	local bool // the host is the local site
	done  []Results
	kept  map[int]bool // numbers of the ledger entries whose results remain on the host
}

// save handles the results in those subdirectories of r.Path whose names begin with prefix. It returns
// [errKept] if the results must not be removed. Fetched results are written to the directory out.
func (res *rescue) save(ctx context.Context, h *host.Host, r Results, prefix, out string) error {
	files := filesOf(h, res.local)
	names, err := files.subdirs(ctx, r.Path, prefix)
	if err != nil || len(names) == 0 {
		return err
	}

	r.Run, r.Host = res.run.Name, h.Name
	if res.Decide != nil {
		r.Action = res.Decide(ctx, r)
	}
	if r.Action == Fetch {
		if err := fetch(ctx, files, &r, names, cmp.Or(out, res.run.Ledger.Header().Out, ".")); err != nil {
			return fmt.Errorf("cannot fetch the results in %s, so they remain on the host: %w", r.Path, err)
		}
	}

	res.done = append(res.done, r)
	if r.Action == Keep {
		return errKept
	}
	return nil
}

// saveFinished handles the output files of workers that have ended in a session's directory.
func (res *rescue) saveFinished(ctx context.Context, h *host.Host, dirs []dirLocation) error {
	for _, d := range dirs {
		if d.base == "" {
			continue // no pilot was started there
		}
		dir := path.Join(filepath.ToSlash(d.base), sessiondir.Name(wire.SessionID(res.run.Name)))
		if err := res.save(ctx, h, Results{Path: dir}, sessiondir.FinishedPrefix, ""); err != nil {
			return err
		}
	}
	return nil
}

// removeParked removes the undelivered results that pilots stored on a host. Depending on Options.Decide,
// it first fetches them, or leaves them there.
func (res *rescue) removeParked(ctx context.Context, h *host.Host, made []record.Resource) error {
	for _, m := range made {
		if m.Kind != record.KindResults || m.Details.Path == "" {
			continue
		}
		err := res.save(ctx, h, Results{Path: m.Details.Path, Until: m.Details.Until}, "", m.Details.Out)
		if errors.Is(err, errKept) {
			res.kept[m.Seq] = true
			continue
		}
		if err != nil {
			return err
		}

		if err := filesOf(h, res.local).remove(ctx, m.Details.Path, 2); err != nil {
			return gat.SiteErrorf(h.Name, "remove %s: %w", m.Details.Path, err)
		}
	}
	return nil
}

// fetch copies the named subdirectories of r.Path, which may be links, to a new directory in out. If it
// returns nil, the copy has been synced to disk.
func fetch(ctx context.Context, files hostFiles, r *Results, names []string, out string) (err error) {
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

	err = files.archive(ctx, r.Path, names, func(archive io.Reader) error {
		skipped, substitutes, err := extract(archive, dir)
		r.Skipped, r.Substitutes = skipped, len(substitutes)
		return err
	})
	if err != nil {
		return err
	}

	r.Fetched = dir
	return disk.SyncTrees(dir)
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
