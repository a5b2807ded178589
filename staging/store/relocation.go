package store

import (
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Relocation moves large files of a store into a directory tree, so that the host has only one copy of them. The store
// keeps reading them through symbolic links.
//
// A hard link would be simpler, but programs can see it. For example, gzip refuses a file that has another name.
type Relocation struct {
	store *Store
	job   wire.JobID
	paths map[*segment]string // guarded by store.mu
}

// NewRelocation returns a relocation of a job's files, which has no files yet. It is safe for concurrent use.
func (s *Store) NewRelocation(job wire.JobID) *Relocation {
	return &Relocation{store: s, job: job, paths: make(map[*segment]string)}
}

// Move moves the store's copy of a large file to path, and reports whether it did. The caller may set the file's mode
// and time, but must not change its content. Move refuses a file that a cache or another pilot also has.
func (r *Relocation) Move(path string, f *wire.File) (moved bool) {
	s := r.store
	if s.Cache != nil || f.Mode&0o400 == 0 {
		return false
	}
	seg := s.useFile(f)
	if seg == nil {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	var common string
	if d := s.jobStateOf(r.job).common; d != nil {
		common = filepath.Join(d.path, cacheName(filePrefix, f.Chunks))
	}
	// Another process may have written data where the holes should be.
	if seg.hasHoles() || !removeOtherName(seg.path, common) || !moveAndLink(seg.path, path) {
		s.release(seg) //nolint:errcheck // Close tries again and reports the error
		return false
	}
	r.paths[seg] = path
	return true
}

// removeOtherName removes other if that is the only further hard link to a stored file. It reports whether path is
// then the file's only name.
func removeOtherName(path, other string) bool {
	names := func() uint64 {
		info, err := os.Lstat(path)
		if err != nil || info.Mode() != 0o600 { // the file is already relocated, or linked into a read-only tree
			return 0
		}
		_, n := disk.HardLinks(info)
		return n
	}
	if names() == 2 && other != "" {
		os.Remove(other)
	}
	return names() == 1
}

// moveAndLink moves a file, and leaves a symbolic link to it. The old path can be opened at all times.
func moveAndLink(from, to string) bool {
	if os.Link(from, to) != nil {
		return false
	}
	link := from + ".link"
	if os.Symlink(to, link) != nil || os.Rename(link, from) != nil {
		os.Remove(link)
		os.Remove(to)
		return false
	}
	return true
}

// End moves the files back into the store. One that cannot be moved will count as damaged.
func (r *Relocation) End() {
	s := r.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for seg, path := range r.paths {
		_ = os.Chmod(path, 0o600)
		_ = os.Rename(path, seg.path)
		s.release(seg) //nolint:errcheck // Close tries again and reports the error
	}
	clear(r.paths)
}
