package inputs

import (
	"context"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
)

// Late holds the input files of a job from Zorilla's sbatch. As on a shared file system, the job must see the files as
// they are when it starts. They are therefore read only when the pilot that runs the job requests them.
//
// It is safe for concurrent use.
type Late struct {
	reader *Reader
	offers Offers
	stop   func()
	failed chan error // holds err until Err takes it

	mu       sync.Mutex // held while the files are read
	snapshot *staging.InputSnapshot
	set      *staging.Set
	attempt  uint32 // the attempt that the files were read for
	err      error  // the error from reading the files
}

// Offers adds and removes the file sets that a job's pilots may fetch.
type Offers struct {
	Add, Remove func(*staging.Set)
}

// NewLate returns inputs that have not been read yet. If they cannot be read, they call stop to end the job, because a
// retry on another host would fail too.
func NewLate(reader *Reader, offers Offers, stop func()) *Late {
	return &Late{reader: reader, offers: offers, stop: stop, failed: make(chan error, 1)}
}

// Get returns the name of the file set for an attempt. It reads the files once for each attempt.
func (l *Late) Get(ctx context.Context, attempt uint32) (staging.Name, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.err == nil && attempt > l.attempt {
		l.attempt = attempt
		l.err = l.read(ctx)
		if l.err != nil {
			l.failed <- &UsageError{l.err}
			l.stop()
		}
	}

	if l.err != nil {
		return staging.Name{}, l.err
	}
	return l.set.Name(), nil
}

func (l *Late) read(ctx context.Context) (err error) {
	again := l.set != nil
	if again {
		l.offers.Remove(l.set)
		l.snapshot.Close()
	} else if err := l.reader.InPlace.StartsNow(); err != nil {
		return err
	}

	if err := l.reader.Job.Project.Scan(); err != nil {
		return err
	}
	if err := l.reader.Job.Project.CheckSecrets(); err != nil { // only the scan shows what a pattern matches
		return err
	}
	if text := l.reader.Job.Project.Contents.SecretsLeft(nil); text != "" {
		l.reader.Emit(record.TextWarning(text))
	}

	if l.snapshot, err = staging.NewInputSnapshot(l.reader.Dir); err != nil {
		return err
	}
	built, err := l.reader.Read(ctx, l.snapshot)
	if err != nil {
		return err
	}

	// Large files are normally not copied: the pilot fetches them at once, and hundreds of jobs may share
	// them. They are copied only after a failed start, which a file that keeps changing may have caused.
	if again {
		if _, err := built.CompleteSnapshot(ctx); err != nil {
			return err
		}
	}

	l.set = built.Set
	l.offers.Add(l.set)
	return nil
}

// Err returns, once, the error because of which the job was stopped. It does not wait for a read in progress. It returns
// nil if l is nil.
func (l *Late) Err() error {
	if l == nil || len(l.failed) == 0 {
		return nil
	}
	return <-l.failed
}

// Close removes the copies of the files. It does nothing if l is nil.
func (l *Late) Close() error {
	if l == nil {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.snapshot == nil {
		return nil
	}
	return l.snapshot.Close()
}
