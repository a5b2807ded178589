package runner

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// recordName is its file, which nobody else can read: arguments may hold secrets.
const recordName = "sweep.json"

// maxRecord bounds the file.
const maxRecord = 1 << 30

// record writes it.
func (s *sweepRun) record() error {
	r := s.j.job.Record
	r.Out, r.Sweep, r.Umask = s.j.out.Path, s.tasks, s.j.job.Umask
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.j.dir, recordName), data, 0o600)
}

// ErrNoSweep matches the error for a run that is no sweep.
var ErrNoSweep = errors.New("it is no sweep")

// ReadSweep returns what a run has kept of its sweep.
func ReadSweep(run record.RunInfo) (*workload.SweepRecord, error) {
	path := filepath.Join(run.Path, recordName)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("run %s: %w", run.Begun.Run, ErrNoSweep)
	}
	var r workload.SweepRecord
	var data []byte
	if err == nil && info.Size() > maxRecord {
		err = fmt.Errorf("it has %d bytes", info.Size())
	}
	if err == nil {
		data, err = os.ReadFile(path)
	}
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err == nil && r.Sweep == nil {
		err = ErrNoSweep
	}
	if err == nil {
		err = r.Sweep.Check()
	}
	if err != nil {
		return nil, fmt.Errorf("run %s: what it has kept of its sweep: %w", run.Begun.Run, err)
	}
	return &r, nil
}
