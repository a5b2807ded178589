package inputs

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// SaveAfter is how long a job runs before its state is written to disk. The delay spares short, successful jobs the wait
// for the disk. A job that can be taken over is saved at once if it is a sweep, or has a session of its own.
const SaveAfter = time.Second

// An Index lists the inputs of a job as they were when the job began.
type Index struct {
	Common []staging.Entry     // the files that all workers get
	Own    map[string]*OwnCopy // the files that only some tasks get, by the value that names them

	// Local is set if the job stayed on this machine, so that its files may include secrets which the user has not chosen.
	Local bool
	// isUnscreened is set for the index of a release that may have included such secrets in any job.
	isUnscreened bool

	SiteInputs []wire.SiteInput // the inputs that are stored at sites; they are not copied, but their stamps reveal a change
}

// An OwnCopy describes the files that one value of --each or cell of --table named when the sweep began.
type OwnCopy struct {
	Inputs  []staging.Input // the files to send, with their destinations in the task's directory
	Secrets []string        // the entries of a directory that are left out; see project.Secrets.LeftIn
	Stamp   wire.Digest     // digest of the names, sizes and times of the files
	Entries []staging.Entry // the files' copies in the snapshot; nil if they were not copied, and are read when a task needs them
	Keep    bool            // several tasks get the files, and they are large enough for pilots to keep a copy
}

// SnapshotFiles are the paths of the two files in which the snapshot of a job's inputs outlives the launcher, for attach
// and for rerun --same.
type SnapshotFiles struct {
	Data  string // a [staging.InputSnapshot]
	Index string // an [Index]; not JSON, because file names may contain any bytes
}

// SnapshotIn returns the files of the snapshot in a run's state directory. Unless the job can be rerun, they have the
// prefix that makes zorilla gc remove them.
func SnapshotIn(dir string, rerunnable bool) SnapshotFiles {
	name := "inputs"
	if !rerunnable {
		name = record.SavedPrefix + name
	}
	return SnapshotFiles{Data: filepath.Join(dir, name+".data"), Index: filepath.Join(dir, name+".gob")}
}

// Save writes the snapshot, which was opened from f.Data, and its index. Then it syncs the state directory.
func (f SnapshotFiles) Save(snapshot *staging.InputSnapshot, index *Index) error {
	var data bytes.Buffer
	err := errors.Join(snapshot.Flush(), gob.NewEncoder(&data).Encode(index))
	if err == nil {
		err = disk.WriteFile(f.Index, stored.Mark(data.Bytes(), stored.Inputs), 0o600)
	}
	return errors.Join(err, disk.SyncTrees(filepath.Dir(f.Index)))
}

// ReadIndex returns the index that Save has written.
func (f SnapshotFiles) ReadIndex() (*Index, error) {
	file, version, err := disk.OpenMarked(f.Index, stored.Inputs)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	index := new(Index)
	if err := gob.NewDecoder(file).Decode(index); err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Index, err)
	}
	index.isUnscreened = version == 0 && !migrate.ScreenedInputs(io.NewSectionReader(file, 0, math.MaxInt64))
	return index, nil
}

// Remove removes the files, if they exist. The snapshot must be closed.
func (f SnapshotFiles) Remove() error {
	var errs []error
	for _, file := range []string{f.Index, f.Data} {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
