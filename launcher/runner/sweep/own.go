package sweep

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

const (
	maxOwnEntries = 200_000  // limit on copied own files and directories; each takes about 300 bytes of memory
	ownGroup      = 256      // number of values whose files are read together
	minKeptBytes  = 16 << 10 // smaller files are sent again with each batch of tasks
)

// ownInputs provides the files that only some tasks get, as they were when the sweep began. It is safe for concurrent
// use once the job is submitted.
type ownInputs struct {
	tasks    *tasks.Sweep
	reader   *inputs.Reader
	snapshot *staging.InputSnapshot
	record   *ownRecord

	copies map[string]*inputs.OwnCopy // see [inputs.Index].Own
	stale  string                     // why no task can run with the sweep's original inputs; usually empty

	warning sync.Once // of an incomplete record
}

// any reports whether batches of tasks need a file set of their own. It is false if o is nil.
func (o *ownInputs) any() bool { return o != nil && (len(o.copies) > 0 || o.stale != "") }

// copy records the files of the tasks that are to run. It copies them into the input snapshot, smallest first, until the
// snapshot is full. For the remaining files it records only a digest of their metadata, to detect changes.
func (o *ownInputs) copy(ctx context.Context, each *eachFiles, run []wire.Range) (map[string]*inputs.OwnCopy, error) {
	if len(each.own) == 0 {
		return nil, nil
	}

	copies := make(map[string]*inputs.OwnCopy)
	sizes := make(map[string]ownSize)
	leaveOut := o.reader.Excluded()
	for _, r := range run {
		for index := r.First; index < r.First+r.Count && ctx.Err() == nil; index++ {
			for _, value := range o.tasks.FileValues(int(index)) {
				if c := copies[value]; c != nil {
					c.Keep = sizes[value].bytes >= minKeptBytes
				} else if f, ok := each.own[value]; ok {
					c := each.copyOf(f)
					c.Stamp, sizes[value] = stampOf(c.Inputs, leaveOut)
					copies[value] = c
				}
			}
		}
	}
	values := slices.SortedFunc(maps.Keys(copies), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[a].bytes, sizes[b].bytes), cmp.Compare(a, b))
	})

	var files, keptFiles []*inputs.OwnCopy
	var groups [][]*inputs.OwnCopy
	room := o.snapshot.Room()
	entries := 0
	for i, value := range values {
		size := sizes[value]
		room = room - size.bytes
		entries = entries + size.entries
		if room < 0 || entries > maxOwnEntries {
			n := len(values) - i
			o.reader.Emit(record.Noted{Text: fmt.Sprintf("%d %s of single tasks, such as %s, did not fit into the input snapshot, so a task fails if its file changes before it is sent",
				n, format.Plural(n, "file"), value)})
			break
		}

		switch c := copies[value]; {
		case size.hasDir: // read each directory separately, so that a symbolic link never resolves to another task's files
			groups = append(groups, []*inputs.OwnCopy{c})
		case c.Keep:
			keptFiles = append(keptFiles, c)
		default:
			files = append(files, c)
		}
	}

	groups = slices.AppendSeq(groups, slices.Chunk(files, ownGroup))
	groups = slices.AppendSeq(groups, slices.Chunk(keptFiles, ownGroup))
	for _, group := range groups {
		if o.copyGroup(ctx, group, leaveOut) == nil || len(group) == 1 {
			continue
		}
		for _, c := range group {
			o.copyGroup(ctx, []*inputs.OwnCopy{c}, leaveOut) //nolint:errcheck // its task gets the error when the file is read again
		}
	}
	return copies, cmp.Or(context.Cause(ctx), o.reader.ReportCorrections())
}

// copyGroup copies the files of a group of values into the snapshot. It sets Entries for each value
// whose files were all copied. The values must agree in their field Keep.
func (o *ownInputs) copyGroup(ctx context.Context, group []*inputs.OwnCopy, leaveOut func(string) bool) error {
	options := staging.BuildOptions{Snapshot: o.snapshot, Exclude: leaveOut, Adapt: o.reader.Adapter.Own()}
	if !group[0].Keep { // a task could damage a lent file that another task needs
		options.Lender = o.reader.Lender
	}

	lists, err := readOwn(ctx, group, options)
	for i, list := range lists {
		if !slices.ContainsFunc(list, func(e staging.Entry) bool { return !e.InSnapshot() }) {
			group[i].Entries = list
		}
	}
	return err
}

// assemble returns the file set that holds the files of a batch of tasks, or nil if they have none. If a task's files
// are no longer available in their original state, the set holds a file with the reason instead, so that only this task
// fails.
func (o *ownInputs) assemble(ctx context.Context, batch []wire.Range) (*staging.Set, error) {
	var all []staging.Entry
	kept := make(map[string]bool) // the values whose files go into [coresweep.KeptDir]
	for _, r := range batch {
		for index := r.First; index < r.First+r.Count; index++ {
			entries, refusal := o.entries(ctx, int(index))
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if refusal != "" {
				entries = []staging.Entry{o.snapshot.Add(coresweep.RefusalName, []byte(wire.Text(refusal)))}
			}
			if len(entries) == 0 {
				continue
			}

			all = appendDir(all, strconv.FormatUint(uint64(index), 10), entries)
			for _, value := range o.tasks.FileValues(int(index)) {
				if c := o.copies[value]; c != nil && c.Keep && refusal == "" {
					kept[value] = true
				}
			}
		}
	}

	if len(all) == 0 {
		return nil, nil
	}
	if len(kept) > 0 {
		all = appendDir(all, coresweep.KeptDir, o.keptEntries(ctx, kept))
	}
	return staging.Assemble(ctx, o.snapshot, all)
}

// keptEntries returns the content of [coresweep.KeptDir] for a set of values.
func (o *ownInputs) keptEntries(ctx context.Context, values map[string]bool) (all []staging.Entry) {
	seen := make(map[wire.Digest]bool) // two values may name the same file
	for value := range values {
		if stamp := o.copies[value].Stamp; !seen[stamp] {
			seen[stamp] = true
			entries, _ := o.entriesOf(ctx, value) // a file that has just changed is not worth keeping
			all = appendDir(all, stamp.String(), entries)
		}
	}
	return all
}

// appendDir appends a directory with the given entries to a list.
func appendDir(list []staging.Entry, dir string, entries []staging.Entry) []staging.Entry {
	list = append(list, staging.Entry{File: wire.File{Path: dir, Mode: wire.ModeDir | 0o755}})
	for _, e := range entries {
		e.File.Path = dir + "/" + e.File.Path
		list = append(list, e)
	}
	return list
}

// entries returns the files of a task as they were when the sweep began, or the reason why the task cannot run.
func (o *ownInputs) entries(ctx context.Context, index int) (entries []staging.Entry, refusal string) {
	if o.stale != "" {
		return nil, o.stale + rerunAdvice
	}

	// The files of two values may overlap, and usually have common parent directories.
	seen := make(map[string]bool)
	for _, value := range o.tasks.FileValues(index) {
		list, refusal := o.entriesOf(ctx, value)
		if refusal != "" {
			return nil, refusal
		}
		for _, e := range list {
			if !seen[e.File.Path] {
				seen[e.File.Path] = true
				entries = append(entries, e)
			}
		}
	}
	return entries, ""
}

// originals returns the local files of a task. It returns nil if o is nil.
func (o *ownInputs) originals(index int) *staging.Originals {
	if o == nil {
		return nil
	}
	var list []staging.Input
	for _, value := range o.tasks.FileValues(index) {
		if c := o.copies[value]; c != nil {
			list = append(list, c.Inputs...)
		}
	}
	return staging.NewOriginals(list, o.reader.Excluded(), nil)
}

const rerunAdvice = "; zorilla rerun uses the current version"

// entriesOf is like entries, for the files that one value names.
func (o *ownInputs) entriesOf(ctx context.Context, value string) (entries []staging.Entry, refusal string) {
	c := o.copies[value]
	if c == nil {
		return nil, ""
	}
	if c.Entries != nil {
		for _, e := range c.Entries {
			if o.snapshot.IsLost(&e) { // a failed download would also fail the other tasks of the batch
				return nil, value + staging.LostInput + rerunAdvice
			}
		}
		return c.Entries, ""
	}

	leaveOut := o.reader.Excluded()
	lists, err := readOwn(ctx, []*inputs.OwnCopy{c}, staging.BuildOptions{Exclude: leaveOut, Adapt: o.reader.Adapter.Own(), Digests: inputs.Digests(o.reader.RunsDir)})

	// Check that the files' metadata is unchanged only after reading them. The digests of the chunks
	// detect any later change.
	if stamp, _ := stampOf(c.Inputs, leaveOut); stamp != c.Stamp {
		return nil, value + " has changed since the run began, and was too large to copy" + rerunAdvice
	}
	if err := cmp.Or(err, o.reader.ReportCorrections()); err != nil {
		return nil, err.Error()
	}

	o.record.add(value, c, lists[0])
	o.saveRecord()
	return lists[0], ""
}

// recordCopies records the files of the tasks that are to run, except those that are read only when a task needs them.
// Shared has the files that values name, and that every task gets.
func (o *ownInputs) recordCopies(ctx context.Context, shared map[string]*inputs.OwnCopy) {
	if o.reader.Job.Same {
		// The tasks do not get the current files. An empty version makes the next rerun repeat the tasks whose
		// files the earlier run has not recorded.
		for value, c := range shared {
			o.record.add(value, c, nil)
		}
		shared = nil
	}

	for _, value := range slices.Sorted(maps.Keys(o.copies)) {
		if c := o.copies[value]; c.Entries != nil {
			o.record.add(value, c, c.Entries)
		}
	}

	leaveOut := o.reader.Excluded()
	for values := range slices.Chunk(slices.Sorted(maps.Keys(shared)), ownGroup) {
		var group []*inputs.OwnCopy
		for _, value := range values {
			shared[value].Stamp, _ = stampOf(shared[value].Inputs, leaveOut)
			group = append(group, shared[value])
		}

		lists, err := readOwn(ctx, group, staging.BuildOptions{Exclude: leaveOut, Adapt: o.reader.Adapter.Own(), Digests: inputs.Digests(o.reader.RunsDir)})
		if err != nil {
			o.warnOfRecord(err)
			continue
		}
		for i, value := range values {
			o.record.add(value, group[i], lists[i])
		}
	}
	o.saveRecord()
}

func (o *ownInputs) saveRecord() {
	if err := o.record.flush(); err != nil {
		o.warnOfRecord(err)
	}
}

func (o *ownInputs) warnOfRecord(err error) {
	o.warning.Do(func() {
		o.reader.Emit(record.ErrorWarning("", fmt.Errorf("cannot record the tasks' inputs, so zorilla rerun may not notice their changes: %w", err)))
	})
}

// readOwn reads the files of a group of values, and returns the entries of each value.
func readOwn(ctx context.Context, group []*inputs.OwnCopy, o staging.BuildOptions) ([][]staging.Entry, error) {
	var all []staging.Input
	for i, c := range group {
		for _, in := range c.Inputs {
			all = append(all, staging.Input{Src: in.Src, Dst: path.Join(strconv.Itoa(i), in.Dst), Part: project.Without(in.Src, c.Secrets)})
		}
	}

	built, err := staging.Build(ctx, all, o)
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

// ownSize is the total size of the files of one value.
type ownSize struct {
	bytes   int64
	entries int
	hasDir  bool
}

// stampText returns the form in which a result of stampOf is recorded.
func stampText(stamp wire.Digest) string { return hex.EncodeToString(stamp[:8]) }

// stampOf returns a digest that changes when any file of the inputs changes, and the size of the files. It
// reads only metadata, not file contents.
func stampOf(list []staging.Input, leaveOut func(string) bool) (stamp wire.Digest, size ownSize) {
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

	for _, in := range list {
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
