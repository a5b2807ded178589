package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// bundleKey identifies a bundle, the results of several tasks that a node sends together.
type bundleKey struct {
	node wire.NodeID
	seq  uint64
}

// A receivedBundle is the state of a bundle of task results from its download until its tasks' rows are
// written to the task table.
type receivedBundle struct {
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
	result       string // the last line of its standard output
	lastError    string // the last line of its standard error
	errorEnd     []byte // the end of its standard error
	printed      bool   // the task wrote to stdout or stderr
	hasDir       bool   // the task has a directory in the bundle
	sweep.Output        // the task's short stdout and stderr, from the bundle's combined output file; Attempt is 0 if that has none
}

// destinationError wraps an error from this machine's disk so that it matches [staging.ErrDestination]. It returns
// nil if err is nil.
func destinationError(err error) error {
	if err == nil {
		return nil
	}
	return staging.DestinationError(err)
}

// numbers returns the indices, numbers and ends of tasks.
func (s *sweepRun) numbers(ended []wire.TaskEnd) []wire.TaskNumber {
	list := make([]wire.TaskNumber, len(ended))
	for i, t := range ended {
		list[i] = wire.TaskNumber{
			Index:  t.Index,
			Number: uint32(s.tasks.Number(int(t.Index))),
			Status: int32(exitOf(t.Exit)),
			Took:   t.Took,
			CPU:    t.CPU,
			Memory: t.Memory,
		}
	}
	return list
}

// gather downloads a bundle of task results into a temporary directory. The results are moved to their
// final paths later, when the job's primary has decided which of them to accept. If gather returns an error, the
// tasks run again.
func (s *sweepRun) gather(ctx context.Context, g core.Collect) error {
	if !g.Bundle.Of.IsZero() {
		s.j.log.Info("receiving task results from a hub", "first", s.tasks.Number(int(g.Bundle.Ended[0].Index)), "tasks", len(g.Bundle.Ended))
	}
	for _, t := range g.Bundle.Ended {
		s.j.live.Ended(t.Index)
	}
	b := &receivedBundle{set: results.NewResultSet(g), part: s.dir.Part(), inline: g.Bundle.Outputs}
	b.set.Tasks = s.numbers(g.Bundle.Ended)
	b.fetched.Nested = true
	err := s.j.sink.Receive(ctx, &b.set, func(ctx context.Context, request staging.ResultRequest) error { return s.fetch(ctx, b, request) })
	if err != nil {
		s.removePart(b)
		parked, ok := errors.AsType[*results.ParkedError](err)
		if !ok || parked.Undelivered.Path == "" {
			return err
		}
		b.undelivered = &parked.Undelivered
	}
	incomplete := slices.DeleteFunc(slices.Clone(g.Bundle.Ended), func(t wire.TaskEnd) bool { return t.Missing == 0 })
	if err == nil && len(incomplete) > 0 {
		set := b.set
		set.Tasks = s.numbers(incomplete)
		set.Incomplete = true
		location := s.j.sink.Park(ctx, &set, errors.New("some files cannot be sent"))
		b.incomplete = &location
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts[bundleKey{g.Node, g.Bundle.Seq}] = b
	return nil
}

// fetch downloads the missing files of a bundle of task results. The error matches
// [staging.ErrDestination] if the cause is on this machine.
func (s *sweepRun) fetch(ctx context.Context, b *receivedBundle, request staging.ResultRequest) error {
	b.outputs = make(map[uint32]taskOutput, len(b.set.Tasks))
	for _, t := range b.set.Tasks {
		b.outputs[t.Index] = taskOutput{}
	}
	if len(b.inline) > 0 {
		return decodePack(bytes.NewReader(b.inline), b.outputs)
	}

	if err := b.createPart(); err != nil {
		return staging.DestinationError(err)
	}
	root, err := os.OpenRoot(b.part)
	if err != nil {
		return staging.DestinationError(err)
	}
	defer root.Close()
	request.Wanted = s.j.job.Outputs
	request.Place = s.placeOf
	files, err := b.fetched.Fetch(ctx, request, root)
	if err != nil {
		return err
	}
	s.j.sink.WarnSkipped(files, func(name string) string {
		return strings.TrimPrefix(s.placeOf(name), s.j.out.Path+string(filepath.Separator))
	})
	return readOutputs(b)
}

// packs reports whether the tasks' short stdout and stderr are stored together in one file in the output
// directory.
func (s *sweepRun) packs() bool { return s.tasks.Count() > sweep.PackOver }

func (b *receivedBundle) createPart() error {
	if b.hasPart {
		return nil
	}
	err := os.Mkdir(b.part, 0o700)
	b.hasPart = err == nil
	return err
}

func (b *receivedBundle) taskDir(index uint32) string {
	return filepath.Join(b.part, strconv.FormatUint(uint64(index), 10))
}

// readOutputs reads the stdout and stderr of a bundle's tasks into b.outputs: the full text of the short
// outputs that share one file, and the last line of every output.
func readOutputs(b *receivedBundle) error {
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
		case e.Name() == sweep.PackName && e.Type().IsRegular():
			if err := readPack(filepath.Join(b.part, sweep.PackName), b.outputs); err != nil {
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
		if end := readEnd(filepath.Join(b.taskDir(index), "stdout")); len(end) > 0 {
			one.result, one.printed = tasks.LastLine(end), true
		}
		if end := readEnd(filepath.Join(b.taskDir(index), "stderr")); len(end) > 0 {
			one.lastError, one.errorEnd, one.printed = tasks.LastLine(end), end, true
		}
		b.outputs[index] = one
	}
	return nil
}

// readPack reads the file that combines the short stdout and stderr of a bundle's tasks, and then removes
// it.
func readPack(path string, all map[uint32]taskOutput) error {
	f, err := os.Open(path)
	if err != nil {
		return staging.DestinationError(err)
	}
	defer os.Remove(path) // frees space on a nearly full disk
	defer f.Close()
	return decodePack(f, all)
}

// decodePack reads packed outputs, and stores those of the tasks that are already keys of the map.
func decodePack(r io.Reader, all map[uint32]taskOutput) error {
	size := int64(0)
	for o, err := range sweep.Outputs(r) {
		if err != nil {
			return err
		}
		size += o.Size()
		if size > sweep.MaxPackSize {
			return fmt.Errorf("%w: more than %d bytes of packed outputs", wire.ErrInvalid, sweep.MaxPackSize)
		}
		if _, ok := all[o.Index]; ok {
			stderr := bytes.Clone(o.Stderr)
			all[o.Index] = taskOutput{
				errorEnd:  stderr,
				result:    tasks.LastLine(o.Stdout),
				lastError: tasks.LastLine(o.Stderr),
				printed:   len(o.Stdout)+len(o.Stderr) > 0,
				Output:    sweep.Output{Index: o.Index, Attempt: o.Attempt, Stdout: bytes.Clone(o.Stdout), Stderr: stderr},
			}
		}
	}
	return nil
}

// placeTask moves or creates a task's directory in the output directory, and reports whether the task has
// a directory. If mayExist is false, the task has no older directory. It may be called again after an error.
func (s *sweepRun) placeTask(b *receivedBundle, t wire.TaskNumber, mayExist bool) (bool, error) {
	one := b.outputs[t.Index]
	if s.packs() && !one.hasDir && !mayExist {
		return false, nil
	}
	dir, umask := b.taskDir(t.Index), s.j.job.Umask
	if s.packs() || one.Attempt == 0 { // a task that did not start has no packed outputs
		return one.hasDir, s.dir.Place(int(t.Index), dir)
	}
	// Most short tasks have neither files nor older results. Their directory is created at its final path,
	// which saves a rename. That is safe because a directory counts as a result only once the task's row
	// is in the table.
	final := filepath.Join(s.j.out.Path, tasks.Name(int(t.Number)))
	if !one.hasDir && umask.Mkdir(disk.Paths{}, final, 0o777) == nil {
		dir = final
	} else if err := b.createPart(); err != nil {
		return false, err
	} else if err := umask.MkdirAll(disk.Paths{}, dir, 0o777); err != nil {
		return false, err
	}
	err := results.WriteOutput(dir, one.Output, umask)
	if err == nil && dir != final {
		err = s.dir.Place(int(t.Index), dir)
	}
	return true, err
}

// placeOf returns the final local path of a file in a bundle, or "" if the file belongs to no task.
func (s *sweepRun) placeOf(name string) string {
	top, rest, _ := strings.Cut(name, "/")
	index, err := strconv.Atoi(top)
	if err != nil || index < 0 || index >= s.tasks.Count() {
		return ""
	}
	return filepath.Join(s.j.out.Path, tasks.Name(s.tasks.Number(index)), rest)
}

// place moves the results of the accepted tasks to their final paths in the output directory. If they
// cannot be written, it waits and retries. If the run ends first, the results are left at the site for a
// later download. If mayExist is false, no task has an older directory.
func (s *sweepRun) place(e core.TasksDone, mayExist bool) *receivedBundle {
	key := bundleKey{e.Peer.ID, e.Bundle.Seq}
	s.mu.Lock()
	b := s.parts[key]
	delete(s.parts, key)
	s.mu.Unlock()
	if b == nil {
		b = new(receivedBundle) // the tasks have no results
		s.verify(e, b)
		return b
	}
	if b.undelivered != nil {
		return b
	}
	s.verify(e, b)
	defer s.removePart(b)
	b.set.Tasks = s.numbers(e.Bundle.Ended)
	rest := b.set.Tasks
	err := s.j.sink.Retry(s.j.work, func() (int64, error) {
		for ; len(rest) > 0; rest = rest[1:] {
			t := rest[0]
			s.j.live.Clear(t.Index) //nolint:errcheck // the whole directory is replaced
			hasDir, err := s.placeTask(b, t, mayExist)
			if err != nil {
				return 0, staging.DestinationError(err)
			}
			s.j.live.Placed(t.Index)
			if hasDir {
				b.placed = append(b.placed, tasks.Name(int(t.Number)))
			}
		}
		if !s.packs() {
			return 0, nil
		}
		var packed []byte
		for _, t := range e.Bundle.Ended { // write empty outputs too, because they replace those of an earlier run
			one := b.outputs[t.Index].Output
			one.Index, one.Attempt = t.Index, t.Attempt
			packed = one.Append(packed)
		}
		b.placed = append(b.placed, sweep.PackName)
		return int64(len(packed)), destinationError(s.dir.AddOutputs(packed))
	})
	if err != nil {
		s.park(b, results.NotWritten(err))
	}
	return b
}

func (s *sweepRun) removePart(b *receivedBundle) {
	if !b.hasPart {
		return
	}
	if err := disk.Remove(b.part); err != nil {
		s.j.log.Warn("cannot remove the temporary directory of a bundle", "error", err)
	}
}

// park leaves a bundle of task results at its site for a later download, because it cannot be stored on
// this machine. The node that sent it still has a copy.
func (s *sweepRun) park(b *receivedBundle, why error) {
	if b.undelivered == nil && len(b.set.Tasks) > 0 {
		location := s.j.sink.Park(s.j.work, &b.set, why)
		b.undelivered = &location
	}
}

// parkedTasks are tasks whose results were not downloaded, and remain in the same place at a site for the
// same reason.
type parkedTasks struct {
	record.Undelivered
	site    string
	numbers []int
}

func (s *sweepRun) noteParked(site string, location record.Undelivered, list []wire.TaskNumber) {
	i := slices.IndexFunc(s.parked, func(p *parkedTasks) bool { return p.site == site && p.Undelivered == location })
	if i < 0 {
		i = len(s.parked)
		s.parked = append(s.parked, &parkedTasks{Undelivered: location, site: site})
	}
	for _, t := range list {
		s.parked[i].numbers = append(s.parked[i].numbers, int(t.Number))
	}
}

// reportParked emits a warning for each location at a site that has task results which were not
// downloaded, and returns the locations for the report.
func (s *sweepRun) reportParked() (list []record.Undelivered) {
	for _, p := range s.parked {
		n := len(p.numbers)
		p.Tasks = tasks.Ranges(p.numbers)
		list = append(list, p.Undelivered)
		s.j.events.Emit(record.Warned{Site: p.site, Text: fmt.Sprintf("the results of %d %s were not completely downloaded: %v", n, format.Plural(n, "task"), &p.Undelivered)})
	}
	return list
}

// endSize is the number of bytes at the end of an output file that are searched for the last line, and for the
// cause of a failure.
const endSize = 2 * tasks.MaxObject

// readEnd returns up to endSize bytes from the end of a file. The result is empty if the file cannot be read.
func readEnd(path string) []byte {
	info, err := os.Stat(path) // most files are empty, and Stat is cheaper than Open
	if err != nil || info.Size() == 0 {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	buf := make([]byte, min(info.Size(), endSize))
	n, _ := f.ReadAt(buf, max(0, info.Size()-endSize))
	return buf[:n]
}

// print emits the stdout and stderr of the tasks, one complete task after another. It skips the checks of
// --verify, because the guest's output of those tasks was printed.
func (s *sweepRun) print(e core.TasksDone, b *receivedBundle) {
	var short []record.OutputWritten // emitted together, because each call waits for another goroutine
	for _, t := range e.Bundle.Ended {
		one := b.outputs[t.Index]
		if !one.printed || slices.Contains(e.Checks, t.Index) {
			continue
		}
		number := s.tasks.Number(int(t.Index))
		for _, out := range []record.OutputWritten{
			{Rank: number, Task: true, Stream: record.Stdout, Data: one.Stdout},
			{Rank: number, Task: true, Stream: record.Stderr, Data: one.Stderr},
		} {
			if len(out.Data) > 0 {
				short = append(short, out)
			} else if one.hasDir {
				s.j.events.Output(short...)
				short = short[:0]
				s.printFile(number, out.Stream)
			}
		}
	}
	s.j.events.Output(short...)
}

// printFile emits an output of a task from the task's directory, if it is there.
func (s *sweepRun) printFile(number int, stream record.Stream) {
	f, err := os.Open(filepath.Join(s.j.out.Path, tasks.Name(number), string(stream)))
	if err != nil {
		return
	}
	defer f.Close()
	io.Copy(taskWriter{s.j.events, number, stream}, f) //nolint:errcheck // the user has the file
}

// A taskWriter emits the data written to it as output events of a task.
type taskWriter struct {
	events *record.Emitter
	task   int
	stream record.Stream
}

func (w taskWriter) Write(p []byte) (int, error) {
	w.events.Output(record.OutputWritten{Rank: w.task, Stream: w.stream, Data: p, Task: true})
	return len(p), nil
}
