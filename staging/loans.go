package staging

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A Lender makes an [InputSnapshot] write large files to [store.Loans], so that a local input is copied only once. The
// zero value lends nothing.
//
// The snapshot reads a lent file through an open descriptor, whatever has happened to its name. A program that writes
// into the file damages that copy. A later attempt then gets the original, if that still matches its digests.
type Lender struct {
	loans store.Loans
	job   wire.JobID
	lost  func(error)
}

// NewLender returns the lender for a job whose pilots all run on this machine. It lends only on a local file system of
// Linux. Elsewhere a program may be unable to remove a file that another process has open.
//
// A set that was built with the lender calls lost when it is asked for a file whose copy and original have both changed.
// The error matches [ErrChanged].
func NewLender(loans store.Loans, job wire.JobID, lost func(error)) Lender {
	if loans == "" || !changes.IsLocal(filepath.Dir(string(loans))) {
		return Lender{}
	}
	return Lender{loans, job, lost}
}

// A loan is a range of an [InputSnapshot] whose content is in a file of its own. The snapshot's file has a hole there.
type loan struct {
	at, size int64
	file     *os.File // open only for reading, so that a program can execute it
}

// loanList holds the loans of a snapshot. There are at most [MaxSnapshotBytes] / [store.MinLoan].
type loanList struct {
	mu   sync.RWMutex // held for reading while a file is in use
	list []loan
}

// add copies a file to a new path, for the range of the snapshot that begins at the offset at. It reports whether it did.
func (l *loanList) add(path string, in *os.File, at, size int64) bool {
	out, err := os.OpenFile(path, disk.CreateFlags, 0o600)
	if err != nil {
		return false
	}

	var file *os.File
	err = errors.Join(disk.CopyRange(out, 0, in, 0, size), out.Close())
	if err == nil {
		file, err = os.Open(path)
	}
	if err != nil {
		os.Remove(path)
		return false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, loan{at, size, file})
	return true
}

// read fills b if the offset off of the snapshot is in a loan, and reports whether it is.
func (l *loanList) read(b []byte, off int64) (isLent bool, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i := slices.IndexFunc(l.list, func(x loan) bool { return off >= x.at && off-x.at < x.size })
	if i < 0 {
		return false, nil
	}
	return true, readFull(l.list[i].file, b, off-l.list[i].at)
}

// copyTo copies the loans to their ranges in the snapshot's file, and syncs it.
func (l *loanList) copyTo(out *os.File) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.list) == 0 {
		return nil
	}

	for _, x := range l.list {
		err := disk.CopyRange(out, x.at, x.file, 0, x.size)
		if err != nil && !errors.Is(err, io.EOF) { // a program may have truncated the file
			return err
		}
	}
	return disk.SyncFile(out)
}

// close closes the files, and removes those that no pilot has taken.
func (l *loanList) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.list {
		os.Remove(x.file.Name())
		x.file.Close()
	}
	l.list = nil
}

// EndLoans copies the files that a [Lender] has lent into the snapshot's own file, where they outlive this process. It
// syncs them. It must not be called while [Set.CompleteSnapshot] runs.
func (s *InputSnapshot) EndLoans() error {
	if err := s.loans.copyTo(s.file); err != nil {
		return fmt.Errorf("write the snapshot of the input files: %w", disk.Error(err))
	}
	s.loans.close()
	return nil
}
