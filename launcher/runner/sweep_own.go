package runner

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

const (
	maxOwnEntries = 200_000 // limit on copied --each files and directories; each takes about 300 bytes of memory
	ownGroup      = 256     // number of --each values whose files are read together
)

// An ownCopy describes the files that one value of --each named when the sweep began.
type ownCopy struct {
	Inputs  []staging.Input // the files to send, with their destinations in the task's directory
	Stamp   wire.Digest     // digest of the names, sizes and times of the files
	Entries []staging.Entry // the files' copies in the input snapshot; nil if they were not copied, and are read when a task needs them
}

// ownSize is the total size of the files of one --each value.
type ownSize struct {
	bytes   int64
	entries int
	hasDir  bool
}

// stampOf returns a digest that changes when any file of the inputs changes, and the size of the files. It
// reads only metadata, not file contents.
func stampOf(inputs []staging.Input, leaveOut func(string) bool) (stamp wire.Digest, size ownSize) {
	var text []byte
	add := func(name string, info fs.FileInfo) {
		size.entries++
		text = strconv.AppendQuote(text, name)
		if !info.IsDir() {
			size.bytes += info.Size()
			text = fmt.Append(text, staging.StampOf(info))
		}
		if len(text) > 64<<10 {
			sum := blake3.Sum256(text)
			text = append(text[:0], sum[:]...)
		}
	}
	for _, in := range inputs {
		info, err := os.Stat(in.Src)
		if err != nil {
			continue
		}
		if !info.IsDir() {
			add(in.Dst, info)
			continue
		}
		size.hasDir = true
		fs.WalkDir(os.DirFS(in.Src), ".", func(name string, d fs.DirEntry, err error) error { //nolint:errcheck // reading the files reports errors
			if err != nil {
				return nil
			}
			if name != "." && d.IsDir() && leaveOut(filepath.Join(in.Src, name)) {
				return fs.SkipDir
			}
			if info, err := d.Info(); err == nil {
				add(name, info)
			}
			return nil
		})
	}
	return blake3.Sum256(text), size
}

// copyOwnFiles records the --each files of the tasks that are to run. It copies them into the input
// snapshot, smallest first, until the snapshot is full. For the remaining files it records only a digest
// of their metadata, to detect changes.
func (s *sweepRun) copyOwnFiles(ctx context.Context) (map[string]*ownCopy, error) {
	if len(s.files) == 0 {
		return nil, nil
	}
	own, sizes := make(map[string]*ownCopy), make(map[string]ownSize)
	each, leaveOut := s.tasks.Each(), s.j.excludeFunc()
	for _, r := range s.run {
		for index := r.First; index < r.First+r.Count && ctx.Err() == nil; index++ {
			value := s.tasks.Values(int(index))[each]
			if f, ok := s.files[value]; ok && own[value] == nil {
				c := &ownCopy{Inputs: s.inputsOf(f, "")}
				c.Stamp, sizes[value] = stampOf(c.Inputs, leaveOut)
				own[value] = c
			}
		}
	}
	values := slices.SortedFunc(maps.Keys(own), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[a].bytes, sizes[b].bytes), cmp.Compare(a, b))
	})
	var files []*ownCopy
	var groups [][]*ownCopy
	room, entries := s.j.snapshot.Room(), 0
	for i, value := range values {
		size := sizes[value]
		room, entries = room-size.bytes, entries+size.entries
		if room < 0 || entries > maxOwnEntries {
			s.warnOfUncopied(values[i:])
			break
		}
		if size.hasDir { // read each directory separately, so that a symbolic link never resolves to another task's files
			groups = append(groups, []*ownCopy{own[value]})
		} else {
			files = append(files, own[value])
		}
	}
	for _, group := range slices.AppendSeq(groups, slices.Chunk(files, ownGroup)) {
		if s.copyGroup(ctx, group, leaveOut) == nil || len(group) == 1 {
			continue
		}
		for _, c := range group {
			s.copyGroup(ctx, []*ownCopy{c}, leaveOut) //nolint:errcheck // its task gets the error when the file is read again
		}
	}
	return own, context.Cause(ctx)
}

func (s *sweepRun) warnOfUncopied(values []string) {
	s.j.events.Emit(record.Noted{Text: fmt.Sprintf("--each: %d %s, such as %s, did not fit into the input snapshot, so a task fails if its file changes before it is sent",
		len(values), format.Plural(len(values), "file"), values[0])})
}

// copyGroup copies the files of a group of --each values into the snapshot. It sets Entries for each value
// whose files were all copied.
func (s *sweepRun) copyGroup(ctx context.Context, group []*ownCopy, leaveOut func(string) bool) error {
	lists, err := readOwn(ctx, group, staging.BuildOptions{Snapshot: s.j.snapshot, Exclude: leaveOut})
	for i, list := range lists {
		if !slices.ContainsFunc(list, func(e staging.Entry) bool { return !e.InSnapshot() }) {
			group[i].Entries = list
		}
	}
	return err
}

// readOwn reads the files of a group of --each values, and returns the entries of each value.
func readOwn(ctx context.Context, group []*ownCopy, o staging.BuildOptions) ([][]staging.Entry, error) {
	var inputs []staging.Input
	for i, c := range group {
		for _, in := range c.Inputs {
			inputs = append(inputs, staging.Input{Src: in.Src, Dst: path.Join(strconv.Itoa(i), in.Dst)})
		}
	}
	built, err := staging.Build(ctx, inputs, o)
	if err != nil {
		return nil, err
	}
	if _, err := built.CompleteSnapshot(ctx); err != nil {
		return nil, err
	}
	entries, err := built.Entries()
	lists := make([][]staging.Entry, len(group))
	for _, e := range entries {
		if top, rest, ok := strings.Cut(e.File.Path, "/"); ok {
			i, _ := strconv.Atoi(top)
			e.File.Path = rest
			lists[i] = append(lists[i], e)
		}
	}
	return lists, err
}

// hasOwnInputs reports whether batches of tasks need a file set of their own.
func (s *sweepRun) hasOwnInputs() bool {
	return s.snapshot != nil && len(s.snapshot.Own) > 0 || s.stale != ""
}

// prepare builds and offers the file set that holds the --each files of a batch's tasks. If a task's files
// are no longer available in their original state, the set holds a file with the reason instead, so that
// only this task fails.
func (s *sweepRun) prepare(ctx context.Context, p core.InputRequest) (staging.Name, error) {
	var all []staging.Entry
	for _, r := range p.Batch.Ranges {
		for index := r.First; index < r.First+r.Count; index++ {
			entries, refusal := s.ownEntries(ctx, int(index))
			if ctx.Err() != nil {
				return staging.Name{}, context.Cause(ctx)
			}
			if refusal != "" {
				entries = []staging.Entry{s.j.snapshot.Add(sweep.RefusalName, []byte(wire.Text(refusal)))}
			}
			if len(entries) == 0 {
				continue
			}
			dir := strconv.FormatUint(uint64(index), 10)
			all = append(all, staging.Entry{File: wire.File{Path: dir, Mode: wire.ModeDir | 0o755}})
			for _, e := range entries {
				e.File.Path = dir + "/" + e.File.Path
				all = append(all, e)
			}
		}
	}
	if len(all) == 0 {
		return staging.Name{}, nil
	}
	set, err := staging.Assemble(ctx, s.j.snapshot, all)
	if err != nil {
		return staging.Name{}, err
	}
	s.j.agent.Offer(s.j.jobID, set)
	return set.Name(), nil
}

// ownEntries returns the --each files of a task as they were when the sweep began, or the reason why the
// task cannot run.
func (s *sweepRun) ownEntries(ctx context.Context, index int) (entries []staging.Entry, refusal string) {
	const advice = "; zorilla rerun uses the current version"
	if s.stale != "" {
		return nil, s.stale + advice
	}
	value := s.tasks.Values(index)[s.tasks.Each()]
	c := s.snapshot.Own[value]
	if c == nil {
		return nil, ""
	}
	if c.Entries != nil {
		return c.Entries, ""
	}
	leaveOut := s.j.excludeFunc()
	lists, err := readOwn(ctx, []*ownCopy{c}, staging.BuildOptions{Exclude: leaveOut, Digests: s.j.digests()})
	// Check that the files' metadata is unchanged only after reading them. The digests of the chunks
	// detect any later change.
	if stamp, _ := stampOf(c.Inputs, leaveOut); stamp != c.Stamp {
		return nil, value + " has changed since the run began, and was too large to copy" + advice
	}
	if err != nil {
		return nil, err.Error()
	}
	return lists[0], ""
}
