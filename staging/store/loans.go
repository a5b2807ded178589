package store

import (
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MinLoan is the size in bytes of the smallest file in [Loans]. The launcher copies a smaller file while it hashes it,
// which works even if the file keeps changing.
const MinLoan = 16<<20 + 1

// Loans are copies of large inputs that the launcher has made, and that a pilot on the same machine may take instead
// of making its own. The value is the beginning of their paths, in a private directory. The empty value has no files.
//
// A pilot takes a file by moving it, so each is taken at most once. It sends no request for that. The launcher keeps the
// file open, and can still read it for a later attempt.
type Loans string

// Path returns the path for a job's file, or "" if the file cannot be lent.
func (l Loans) Path(job wire.JobID, f *wire.File) string {
	hasHoles := (&segment{chunks: f.Chunks}).hasHoles()
	if l == "" || f.Size < MinLoan || hasHoles {
		return ""
	}
	return cacheName(string(l)+jobName(job)+"-", f.Chunks)
}

// Take moves a job's file to the new path to, and reports whether it has done so and the content is correct.
func (l Loans) Take(job wire.JobID, f *wire.File, to string) bool {
	if !l.move(job, f, to) {
		return false
	}

	seg := &segment{path: to, chunks: f.Chunks}
	if stampOf(to).size == f.Size && seg.intact() {
		return true
	}
	os.Remove(to)
	return false
}

// move is like [Loans.Take], but does not verify the file. Unlike a rename, it never replaces a file.
func (l Loans) move(job wire.JobID, f *wire.File, to string) bool {
	from := l.Path(job, f)
	if from == "" || os.Link(from, to) != nil {
		return false
	}
	if os.Remove(from) != nil { // another process was faster
		os.Remove(to)
		return false
	}
	return true
}

// takeLoan moves a file from s.Loans to the job's shared directory. It is then verified and used like a file that
// another store has downloaded.
func (s *Store) takeLoan(h *jobState, job wire.JobID, name string, f *wire.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.common == nil || !s.Loans.move(job, f, filepath.Join(h.common.path, name)) {
		return
	}
	if h.loans == nil {
		h.loans = make(map[string]bool)
	}
	h.loans[name] = true
}

// PassLoan moves a file that the store has taken from [Store.Loans] to path, and reports whether it did. The caller may
// change the file. If the store needs the content again, it counts as damaged and must be downloaded.
func (s *Store) PassLoan(job wire.JobID, path string, f *wire.File) bool {
	seg := s.useFile(f)
	if seg == nil {
		return false
	}
	defer s.done(seg)

	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.jobStateOf(job)
	name := cacheName(filePrefix, f.Chunks)

	// The job and this call each hold one reference to the segment. A further reference may belong to another job that is
	// copying the file. That copy would be corrupted if this job's program wrote to the file.
	isExclusive := h.files[name] == seg && seg.users == 2
	if !h.loans[name] || !isExclusive {
		return false
	}
	if !removeOtherName(seg.path, filepath.Join(h.common.path, name)) {
		return false
	}
	delete(h.loans, name)
	if os.Rename(seg.path, path) != nil {
		return false
	}
	seg.damaged = true
	return true
}
