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
func (s *rescue) save(ctx context.Context, h *host.Host, r Results, prefix, out string) error {
	files := filesOf(h, s.local)
	names, err := files.subdirs(ctx, r.Path, prefix)
	if err != nil || len(names) == 0 {
		return err
	}

	r.Run, r.Host = s.run.Name, h.Name
	if s.Decide != nil {
		r.Action = s.Decide(ctx, r)
	}
	if r.Action == Fetch {
		if err := fetch(ctx, files, &r, names, cmp.Or(out, s.run.Ledger.Header().Out, ".")); err != nil {
			return fmt.Errorf("cannot fetch the results in %s, so they remain on the host: %w", r.Path, err)
		}
	}

	s.done = append(s.done, r)
	if r.Action == Keep {
		return errKept
	}
	return nil
}

// saveFinished handles the output files of workers that have ended in a session's directory.
func (s *rescue) saveFinished(ctx context.Context, h *host.Host, dirs []dirLocation) error {
	for _, d := range dirs {
		if d.base == "" {
			continue // no pilot was started there
		}
		dir := path.Join(filepath.ToSlash(d.base), sessiondir.Name(wire.SessionID(s.run.Name)))
		if err := s.save(ctx, h, Results{Path: dir}, sessiondir.FinishedPrefix, ""); err != nil {
			return err
		}
	}
	return nil
}

// removeParked removes the undelivered results that pilots stored on a host. Depending on Options.Decide,
// it first fetches them, or leaves them there.
func (s *rescue) removeParked(ctx context.Context, h *host.Host, made []record.Resource) error {
	for _, m := range made {
		if m.Kind != record.KindResults || m.Details.Path == "" {
			continue
		}
		err := s.save(ctx, h, Results{Path: m.Details.Path, Until: m.Details.Until}, "", m.Details.Out)
		if errors.Is(err, errKept) {
			s.kept[m.Seq] = true
			continue
		}
		if err != nil {
			return err
		}

		if err := filesOf(h, s.local).remove(ctx, m.Details.Path, 2); err != nil {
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

	err = files.archive(ctx, r.Path, names, func(archive io.Reader) (err error) {
		r.Skipped, err = extract(archive, dir)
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
func extract(archive io.Reader, dir string) (skipped int, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()

	free, err := disk.Free(dir)
	if err != nil {
		return 0, err
	}

	links := make(map[string]bool)
	for entries := tar.NewReader(archive); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return skipped, nil
		}
		if err != nil {
			return skipped, err
		}

		name := path.Clean(h.Name)
		if h.Size > free-entryCost {
			return skipped, disk.ErrFull
		}
		free -= entryCost + max(h.Size, 0)
		for parent := name; parent != "." && parent != "/"; parent = path.Dir(parent) {
			if links[parent] { // IsInnerLink relies on the parents being directories
				return skipped, fmt.Errorf("the path of archive entry %q contains a symbolic link", name)
			}
		}

		mode := h.FileInfo().Mode().Perm()
		switch {
		case h.Typeflag == tar.TypeDir:
			err = root.MkdirAll(name, mode|0o700)
		case h.Typeflag == tar.TypeReg:
			err = extractFile(root, name, mode|0o400, h.ModTime, entries)
		case h.Typeflag == tar.TypeLink && isRegular(root, path.Clean(h.Linkname)):
			err = root.Link(path.Clean(h.Linkname), name)
		case h.Typeflag == tar.TypeSymlink && tree.IsInnerLink(name, h.Linkname):
			links[name] = true
			err = root.Symlink(h.Linkname, name)
		default:
			skipped++
		}
		if err != nil {
			return skipped, err
		}
	}
}

func isRegular(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	return err == nil && info.Mode().IsRegular()
}

func extractFile(root *os.Root, name string, mode os.FileMode, modified time.Time, content io.Reader) error {
	f, err := root.OpenFile(name, disk.CreateFlags, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close(), root.Chtimes(name, time.Time{}, modified))
}
