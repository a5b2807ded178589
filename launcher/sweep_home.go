package launcher

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/home"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// said is what a task said.
type said struct {
	result       string // the last line of its standard output
	complaint    string // and of its standard error
	printed      bool   // anything at all
	lost         error  // why what it left is not here
	sweep.Output        // what is packed
}

// gather brings what tasks left into a directory of its own beside their places. Which of it counts
// is known when the tasks are done. Once the run has given up on that, results stay on their hosts.
func (s *sweepRun) gather(ctx context.Context, g core.Gather) error {
	if !g.Bundle.Of.IsZero() {
		s.j.session.Log.Info("results of tasks come from a hub", "first", s.tasks.Number(int(g.Bundle.Ended[0].Index)), "tasks", len(g.Bundle.Ended))
	}
	if s.taking.Err() == nil {
		if err := s.bring(ctx, g); err == nil || s.taking.Err() == nil {
			return err
		}
	}
	return s.stays.Leave(ctx, g, context.Cause(s.taking))
}

// incoming is a bundle on its way here.
type incoming struct {
	core.Gather
	part    string // its directory; empty: there is none yet
	set     staging.Gathered
	missing int64 // bytes
}

// bring brings a bundle here. While this machine cannot take it, it waits at its pilot.
func (s *sweepRun) bring(ctx context.Context, g core.Gather) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.taking, cancel)()
	for _, t := range g.Bundle.Ended {
		s.j.home.Live.Ended(t.Index)
	}
	in := &incoming{Gather: g}
	err := s.try(ctx, in)
	for pause := home.FirstPause; errors.Is(err, staging.ErrHome); pause = min(2*pause, home.LongestPause) {
		if !s.j.sink.Fault.Wait(ctx, err, in.missing, pause) {
			s.stopTaking(fmt.Errorf("it could not be written here: %s", home.DiskReason(err)))
			break
		}
		err = s.try(ctx, in)
	}
	if err != nil {
		if in.part != "" {
			err = errors.Join(err, scratch.Remove(in.part))
		}
		return err
	}
	s.j.sink.Fault.Over()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts[home.BundleKey{Node: g.Node, Seq: g.Bundle.Seq}] = in.part
	return nil
}

// try brings what is missing of a bundle. Its error matches [staging.ErrHome] when the fault is here.
func (s *sweepRun) try(ctx context.Context, in *incoming) (err error) {
	if err = s.dir.Writable(); err == nil && in.part == "" {
		in.part, err = s.dir.Part()
	}
	if err != nil {
		return staging.AtHome(err)
	}
	if in.Bundle.Place != "" {
		return s.move(ctx, in.Gather, in.part)
	}
	if err := s.fetch(ctx, in); err != nil {
		return err
	}
	if err := s.dir.Writable(); err != nil { // its pilot is about to forget it
		return staging.AtHome(err)
	}
	return nil
}

// move takes a bundle that lies on this machine, at a pilot of its own.
func (s *sweepRun) move(ctx context.Context, g core.Gather, into string) error {
	peer := s.j.session.Supply.Peer(g.Node)
	if r := s.j.session.Site(peer.Site); r == nil || !r.Spec().Local() || !filepath.IsAbs(g.Bundle.Place) {
		return fmt.Errorf("%s says that its results are here", peer.Name)
	}
	if err := scratch.Remove(into); err != nil {
		return staging.AtHome(err)
	}
	if err := s.j.job.Umask.LimitTree(g.Bundle.Place, s.j.sink.Limited); err != nil {
		return err
	}
	if os.Rename(g.Bundle.Place, into) == nil {
		return nil
	}
	// It is on another file system.
	if err := os.Mkdir(into, 0o700); err != nil {
		return staging.AtHome(err)
	}
	set, err := staging.Build(ctx, []staging.Input{{Src: g.Bundle.Place, Dst: "."}}, staging.BuildOptions{HardLinks: true})
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(into)
	if err != nil {
		return err
	}
	defer root.Close()
	return home.Copy(ctx, set.Set, root, s.j.job.Umask)
}

// fetch brings the file set of a bundle.
func (s *sweepRun) fetch(ctx context.Context, in *incoming) error {
	root, err := os.OpenRoot(in.part)
	if err != nil {
		return staging.AtHome(err)
	}
	defer root.Close()
	_, err = in.set.Fetch(ctx, staging.Request{
		Job:     in.Job,
		Set:     staging.Name{Root: in.Bundle.Root, Times: in.Bundle.Times},
		Holders: []wire.NodeID{in.Node},
		Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
			return s.j.session.Endpoint.OpenStream(ctx, id, wire.StreamFetch)
		},
		Progress: func(done, total int64) { in.missing = total - done },
		Wanted:   s.wanted(),
		Umask:    s.j.job.Umask,
		Limited:  s.j.sink.Limited,
		Seen:     &s.j.sink.Seen,
		Place:    s.placeOf,
		Room:     s.j.sink.Room(),
		Log:      s.j.session.Log,
	}, root)
	return err
}

// placeOf returns the path that a file of a bundle has here in the end; empty: it has none.
func (s *sweepRun) placeOf(name string) string {
	top, rest, _ := strings.Cut(name, "/")
	index, err := strconv.Atoi(top)
	if err != nil || index < 0 || index >= s.tasks.Count() {
		return ""
	}
	return filepath.Join(s.j.out.Path, tasks.Name(s.tasks.Number(index)), rest)
}

// wanted are the globs of what may come: the outputs, and what the user asked for.
func (s *sweepRun) wanted() []string {
	if len(s.j.job.Outputs) == 0 {
		return nil
	}
	list := []string{sweep.PackName, "*/stdout", "*/stderr"}
	for _, glob := range s.j.job.Outputs {
		list = append(list, "*/"+glob)
	}
	return list
}

// place moves what tasks left to where the user finds it, and returns what they said last.
func (s *sweepRun) place(e core.TasksDone) map[uint32]said {
	key := home.BundleKey{Node: e.Peer.ID, Seq: e.Bundle.Seq}
	s.mu.Lock()
	part := s.parts[key]
	delete(s.parts, key)
	s.mu.Unlock()
	last := make(map[uint32]said, len(e.Bundle.Ended))
	if part == "" {
		return last // they have left nothing
	}
	packed, err := os.ReadFile(filepath.Join(part, sweep.PackName))
	isPacked := err == nil
	if isPacked {
		os.Remove(filepath.Join(part, sweep.PackName)) // on a full disk its room is needed below
	}
	for o, err := range sweep.Outputs(bytes.NewReader(packed)) {
		if err != nil {
			s.check(err)
			break
		}
		last[o.Index] = said{result: tasks.LastLine(o.Stdout), complaint: tasks.LastLine(o.Stderr), printed: len(o.Stdout)+len(o.Stderr) > 0,
			Output: sweep.Output{Stdout: bytes.Clone(o.Stdout), Stderr: bytes.Clone(o.Stderr)}}
	}
	var outputs []byte
	for i := range e.Bundle.Ended {
		t := &e.Bundle.Ended[i]
		dir := filepath.Join(part, strconv.FormatUint(uint64(t.Index), 10))
		one := last[t.Index]
		result, out := lastLine(filepath.Join(dir, "stdout"))
		complaint, errs := lastLine(filepath.Join(dir, "stderr"))
		one.result, one.complaint, one.printed = cmp.Or(result, one.result), cmp.Or(complaint, one.complaint), one.printed || out || errs
		s.j.home.Live.Clear(t.Index) //nolint:errcheck // the whole directory is replaced
		if one.lost = s.dir.Place(int(t.Index), dir); one.lost == nil {
			s.j.home.Live.Placed(t.Index)
		}
		last[t.Index] = one
		if isPacked { // also without any output: what an earlier run has packed does not count any more
			one.Index, one.Attempt = t.Index, t.Attempt
			outputs = one.Append(outputs)
		}
	}
	if isPacked {
		if err := s.dir.AddOutputs(outputs); err != nil {
			for index, one := range last {
				one.lost = cmp.Or(one.lost, err)
				last[index] = one
			}
		}
	}
	s.check(scratch.Remove(part))
	return last
}

// endSize is how much of the end of an output is looked at for its last line.
const endSize = 4 << 10

// lastLine returns the last line in a file, and whether it has anything.
func lastLine(path string) (line string, any bool) {
	info, err := os.Stat(path) // most have nothing: that is cheaper than to open them
	if err != nil || info.Size() == 0 {
		return "", false
	}
	f, err := os.Open(path)
	if err != nil {
		return "", false
	}
	defer f.Close()
	var buf [endSize]byte
	n, _ := f.ReadAt(buf[:], max(0, info.Size()-endSize))
	return tasks.LastLine(buf[:n]), true
}

// print tells what tasks have printed, all of one before another's.
func (s *sweepRun) print(ended []wire.TaskEnd, last map[uint32]said) {
	for i := range ended {
		one := last[ended[i].Index]
		if !one.printed {
			continue
		}
		number := s.tasks.Number(int(ended[i].Index))
		for _, out := range []struct {
			name string
			text []byte
		}{{"stdout", one.Stdout}, {"stderr", one.Stderr}} {
			w := taskWriter{s.j.events, number, out.name}
			if len(out.text) > 0 {
				w.Write(out.text) //nolint:errcheck // it never fails
			} else if f, err := os.Open(filepath.Join(s.j.out.Path, tasks.Name(number), out.name)); err == nil {
				io.Copy(w, f) //nolint:errcheck // the user has the file
				f.Close()
			}
		}
	}
}

// taskWriter tells what a task has printed.
type taskWriter struct {
	events *runs.Emitter
	task   int
	stream string
}

func (w taskWriter) Write(p []byte) (int, error) {
	w.events.Output(runs.OutputWritten{Rank: w.task, Stream: w.stream, Data: p, Task: true})
	return len(p), nil
}
