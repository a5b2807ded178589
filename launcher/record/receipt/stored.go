package receipt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Of returns the receipt that covers a run: its own, or that of its session. If the state directory does not know that,
// the receipt is the one in the run's record.
func Of(state *record.State, run record.RunInfo) (Receipt, error) {
	if !run.Archived {
		if r, err := Read(state, run.Owner()); !errors.Is(err, record.ErrNoRun) {
			return r, err
		}
	}

	data, err := run.ReadRecord("receipt.json")
	if errors.Is(err, fs.ErrNotExist) {
		err := fmt.Errorf("the record of run %s has no receipt, and your state directory does not know the run or its session", run.Run)
		return Receipt{}, hint.Errorf(err, "ask the user who started it to run zorilla receipt %s", run.Run)
	}

	var r Receipt
	if err := cmp.Or(err, json.Unmarshal(data, &r)); err != nil {
		return r, fmt.Errorf("read the receipt of run %s: %w", run.Run, err)
	}
	if r.V != 1 {
		return r, hint.Errorf(fmt.Errorf("the receipt of run %s has the unknown format %d", run.Run, r.V), "upgrade zorilla")
	}
	return r, nil
}

// Update writes the present receipt of a session, or of a run that has been cleaned up, to the records of its jobs. It
// skips those that cannot be written, because the user may have moved or removed them.
func Update(state *record.State, owner string) {
	r, err := Read(state, owner)
	if err != nil {
		return
	}
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return
	}

	runs, _ := state.Runs() // the state directory still has the receipt
	for _, run := range runs {
		if run.Owner() != owner || !record.HasRun(run.Out, run.Run) {
			continue
		}
		root, err := os.OpenRoot(run.Out)
		if err != nil {
			continue
		}

		out := &record.Out{Path: run.Out, Root: root, Umask: umaskOf(root, run.Run)}
		_ = out.WriteRecord(run.Run, "receipt.json", append(data, '\n'))
		_ = out.WriteRecord(run.Run, "receipt.txt", []byte(r.Text()))
		root.Close()
	}
}

// umaskOf returns the umask with which the record of a run was created.
func umaskOf(out *os.Root, run string) disk.Umask {
	info, err := out.Stat(record.RecordPath(run, ""))
	if err != nil {
		return disk.ProcessUmask()
	}
	return disk.NewUmask(^info.Mode().Perm() & 0o777)
}
