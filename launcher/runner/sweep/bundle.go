package sweep

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A bundle is the state of a bundle of task results from its download until its tasks' rows are written to the task
// table.
type bundle struct {
	set     results.ResultSet
	part    string // temporary directory of the bundle; empty if the tasks have no results
	hasPart bool   // part has been created, which most bundles without files do not need
	inline  []byte // see [wire.Bundle].Outputs
	fetched staging.Gathered
	outputs map[uint32]taskOutput // by the index of the task
	placed  []string              // the bundle's files and directories in the output directory

	undelivered *record.Undelivered // where the results remain at the site if they could not be stored on this machine; otherwise nil
	incomplete  *record.Undelivered // where the results of tasks with files that cannot be sent remain at the site; nil if there are none
}

// taskOutput describes the stdout and stderr of a task.
type taskOutput struct {
	coresweep.Output // the task's short stdout and stderr, from the bundle's combined output file; Attempt is 0 if that has none

	ends    tasks.OutputEnds
	result  string // the last line of its standard output
	printed bool   // the task wrote to stdout or stderr
	hasDir  bool   // the task has a directory in the bundle
}

func (b *bundle) createPart() error {
	if b.hasPart {
		return nil
	}
	err := os.Mkdir(b.part, 0o700)
	b.hasPart = err == nil
	return err
}

func (b *bundle) removePart(log *slog.Logger) {
	if !b.hasPart {
		return
	}
	if err := disk.Remove(b.part); err != nil {
		log.Warn("cannot remove the temporary directory of a bundle", "error", err)
	}
}

func (b *bundle) taskDir(index uint32) string {
	return filepath.Join(b.part, strconv.FormatUint(uint64(index), 10))
}

// listAtSite adds the files that the accepted tasks have in an output directory at a site to lists, by the tasks' indices.
func (b *bundle) listAtSite(lists map[int][]string) {
	if len(b.set.AtSite) == 0 {
		return
	}
	byDir := make(map[string][]string)
	for _, file := range b.set.AtSite {
		dir, name, _ := strings.Cut(file, "/")
		byDir[dir] = append(byDir[dir], name)
	}
	for _, t := range b.set.Tasks {
		lists[int(t.Index)] = byDir[strconv.FormatUint(uint64(t.Index), 10)]
	}
}

// readOutputs reads the stdout and stderr of the bundle's tasks into b.outputs: the full text of the short
// outputs that share one file, and the last line of every output.
func (b *bundle) readOutputs() error {
	entries, err := os.ReadDir(b.part)
	if err != nil {
		return staging.DestinationError(err)
	}

	var dirs []uint32
	for _, e := range entries {
		index, err := strconv.ParseUint(e.Name(), 10, 32)
		switch {
		case err == nil && e.IsDir():
			dirs = append(dirs, uint32(index))
		case e.Name() == coresweep.PackName && e.Type().IsRegular():
			if err := b.readPack(); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%w: %q in a bundle of results", wire.ErrInvalid, e.Name())
		}
	}

	for _, index := range dirs {
		one, ok := b.outputs[index]
		if !ok {
			continue
		}

		one.hasDir = true
		ends := attempt.OutputEnds(b.taskDir(index))
		if len(ends.Stdout) > 0 {
			one.ends.Stdout = ends.Stdout
			one.result = attempt.Result(filepath.Join(b.taskDir(index), "stdout"), ends.Stdout)
			one.printed = true
		}
		if len(ends.Stderr) > 0 {
			one.ends.Stderr = ends.Stderr
			one.printed = true
		}
		b.outputs[index] = one
	}
	return nil
}

// readPack reads the file that combines the short stdout and stderr of the bundle's tasks, and then removes it.
func (b *bundle) readPack() error {
	f, err := os.Open(filepath.Join(b.part, coresweep.PackName))
	if err != nil {
		return staging.DestinationError(err)
	}
	defer os.Remove(f.Name()) // frees space on a nearly full disk
	defer f.Close()
	return b.decodePack(f)
}

// decodePack reads packed outputs, and stores those of the tasks that are already keys of b.outputs.
func (b *bundle) decodePack(r io.Reader) error {
	size := int64(0)
	for o, err := range coresweep.Outputs(r) {
		if err != nil {
			return err
		}
		size += o.Size()
		if size > coresweep.MaxPackSize {
			return fmt.Errorf("%w: more than %d bytes of packed outputs", wire.ErrInvalid, coresweep.MaxPackSize)
		}
		if _, ok := b.outputs[o.Index]; !ok {
			continue
		}

		whole := tasks.OutputEnds{Stdout: bytes.Clone(o.Stdout), Stderr: bytes.Clone(o.Stderr)}
		b.outputs[o.Index] = taskOutput{
			ends:    whole,
			result:  tasks.LastLine(o.Stdout),
			printed: len(o.Stdout)+len(o.Stderr) > 0,
			Output:  coresweep.Output{Index: o.Index, Attempt: o.Attempt, Stdout: whole.Stdout, Stderr: whole.Stderr},
		}
	}
	return nil
}
