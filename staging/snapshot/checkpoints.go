package snapshot

import (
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
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// MarkerName is the file that a program renames into place when its checkpoint is complete.
const MarkerName = ".zorilla-checkpoint"

const (
	// settleTime is how long a program must keep running after it closes a file for the file to count as
	// complete. If a process is killed while it writes a file, the script that started it ends only a
	// moment later.
	settleTime = time.Second
	// maxMarker is the largest size, in bytes, at which the file [MarkerName] is parsed as a step number.
	maxMarker = 64
	// maxMissed is how many times in a row the program may write the file [MarkerName] without yielding a
	// usable checkpoint until an error is reported.
	maxMissed = 3
	// maxReread is the size, in bytes, above which waiting for the next clock tick is faster than reading a
	// restored file again.
	maxReread = 16 << 20
)

// InCheckpoint returns a function that reports whether a path may be part of a checkpoint.
func InCheckpoint(globs glob.List) func(name string) bool {
	return func(name string) bool { return name == MarkerName || (globs.Match(name) && !isInternal(name)) }
}

// StepOf returns the step number that the program wrote into the file [MarkerName] of checkpoint v, or
// [wire.NoStep].
func StepOf(ctx context.Context, v *Version) int64 {
	if f := v.Find(MarkerName); f != nil && len(f.Chunks) == 1 && f.Size <= maxMarker {
		text, _ := Read(ctx, v, f.Chunks[0])
		if step, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63); err == nil {
			return int64(step)
		}
	}
	return wire.NoStep
}

// Checkpoints captures consistent states of a program's files. It is not safe for concurrent use.
type Checkpoints struct {
	*scanner
	last    state // the newest complete checkpoint
	pending state // a captured checkpoint that counts as complete if the program is still running at the time c.due
	due     time.Time
	marker  marker // the file MarkerName at the last check
	missed  int    // consecutive writes of the file MarkerName that yielded no usable checkpoint
}

// A marker identifies one write of the file [MarkerName]. The stamp is the same for writes in one clock tick.
type marker struct {
	changes.Stamp
	text  string // the first maxMarker bytes
	event uint64 // the number of the last inotify event; 0 if there was none
}

// follows reports whether m exists and was written after old.
func (m marker) follows(old marker) bool {
	changed := m.Stamp != old.Stamp || m.text != old.text || m.event > old.event
	return m != marker{} && changed
}

// A state is a captured checkpoint, together with the stamps that its files had in the directory.
type state struct {
	version *Version // the checkpoint's files and their content; nil if no checkpoint was captured
	files   map[string]capturedFile
}

// NewCheckpoints starts watching a directory for checkpoints. Call it when the directory contains the
// job's inputs and nothing else.
func NewCheckpoints(ctx context.Context, cfg Config) (*Checkpoints, error) {
	t, err := newScanner(cfg, InCheckpoint(cfg.Globs))
	if err != nil {
		return nil, err
	}
	t.listen()
	c := &Checkpoints{scanner: t, last: state{version: New(cfg.Store)}}
	if err := t.recordInputs(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close stops watching the directory and releases the captured checkpoints.
func (c *Checkpoints) Close() {
	c.events.close()
	c.last.version.Release()
	c.pending.version.Release()
}

// Wait blocks until there may be a new checkpoint to take.
func (c *Checkpoints) Wait(ctx context.Context) {
	if c.pending.version != nil {
		c.events.wait(ctx, time.Until(c.due))
	} else {
		c.events.wait(ctx, rescanEvery)
	}
}

// Pause sleeps for d. It returns early if the program writes the file [MarkerName], because the files of
// the new checkpoint must be copied before they change.
func (c *Checkpoints) Pause(ctx context.Context, d time.Duration) {
	for end := time.Now().Add(d); backoff.Sleep(ctx, clockTick) && time.Now().Before(end); {
		if info, err := c.statMarker(); err == nil && changes.StampOf(info) != c.marker.Stamp {
			return
		}
	}
}

func (c *Checkpoints) statMarker() (fs.FileInfo, error) {
	return os.Lstat(filepath.Join(c.Dir, MarkerName)) //nolint:forbidigo // the program controls only the last element, which is not followed
}

// readMarker returns the present state of the file [MarkerName], or the zero value if it does not exist.
func (c *Checkpoints) readMarker() marker {
	info, err := c.statMarker()
	if err != nil {
		return marker{}
	}
	text, _ := disk.ReadSmallFile(c.Dir, MarkerName) // an unreadable marker is identified by the other fields
	c.events.drain()
	return marker{changes.StampOf(info), string(text[:min(len(text), maxMarker)]), c.events.last[MarkerName].seq}
}

// Take returns a new checkpoint of a running program, or nil if there is none.
func (c *Checkpoints) Take(ctx context.Context, now time.Time) (*Version, error) {
	if v, marked, err := c.takeMarked(ctx); marked {
		return v, err
	}

	if c.pending.version == nil {
		began := time.Now()
		next, _, err := c.read(ctx, func(list []*entry) { c.findWriters(ctx, list) })
		c.due = now.Add(time.Since(began) + settleTime)
		c.pending = next
		return nil, err
	}

	if now.Before(c.due) {
		return nil, nil
	}
	next := c.pending
	c.pending = state{} // force another scan, because more files may have been closed meanwhile
	c.events.pending = true
	if len(c.Processes()) == 0 {
		next.version.Release()
		return nil, nil
	}
	return c.commit(next), nil
}

// TakeAll returns the current files as a checkpoint, or nil if they are unchanged since the last
// checkpoint. Use it after the program has saved its state and ended.
func (c *Checkpoints) TakeAll(ctx context.Context) (*Version, error) {
	next, _, err := c.read(ctx, func([]*entry) {})
	return c.commit(next), err
}

// TakeAfterFailure returns a checkpoint that a program completed just before it failed or was killed, or nil if
// there is none.
func (c *Checkpoints) TakeAfterFailure(ctx context.Context) (*Version, error) {
	if v, marked, err := c.takeMarked(ctx); marked {
		return v, err
	}
	c.events.drain()
	next, _, err := c.read(ctx, func(list []*entry) {
		for _, e := range list {
			e.complete = e.info.IsDir() || c.events.renamed(e.source)
		}
	})
	return c.commit(next), err
}

// takeMarked captures a checkpoint if the program has written the file [MarkerName] since the last call.
// It returns a nil checkpoint if the program has since written to a file of the checkpoint. The result
// marked reports whether the program uses that marker file at all.
func (c *Checkpoints) takeMarked(ctx context.Context) (v *Version, marked bool, err error) {
	current := c.readMarker()
	if !current.follows(c.marker) {
		return nil, c.marker != marker{}, nil
	}

	c.pending.version.Release()
	c.pending = state{}
	c.marker = current
	if current.Size == 0 { // wait briefly, because an empty marker file may still be getting its step number
		backoff.Sleep(ctx, 10*clockTick)
	}

	next, unfinished, err := c.read(ctx, func(list []*entry) {
		c.events.drain()
		for _, e := range list {
			e.complete = e.info.IsDir() || (e.stamp.Changed <= c.marker.Changed && !c.events.writtenAfter(e.source, MarkerName))
		}
	})
	if ctx.Err() != nil {
		c.marker.Changed = 0 // the capture was cancelled, so make the next call treat the checkpoint's marker file as new
	}
	if err != nil {
		return nil, true, err
	}

	// True if the program has removed its checkpoint files and has not yet written the next ones.
	emptied := next.count() == 0 && c.last.count() > 0
	if unfinished == "" && !emptied && next.files[MarkerName].stamp == current.Stamp {
		c.missed = 0
		return c.commit(next), true, nil
	}

	next.version.Release()
	c.missed++
	if c.missed >= maxMissed && unfinished != "" {
		err = fmt.Errorf("the program changed %q after it wrote the marker, before the checkpoint could be copied", unfinished)
		err = hint.Errorf(err, "save checkpoints less often, or give a --checkpoint pattern that does not match this file")
	}
	return nil, true, err
}

// count returns the number of regular files in the checkpoint, without the file [MarkerName].
func (s state) count() (n int) {
	for name, f := range s.files {
		if f.IsRegular() && name != MarkerName {
			n++
		}
	}
	return n
}

// read captures a new checkpoint: the last one, updated with the changed files that are complete. The
// function judge decides which files are complete. If no complete file has changed, read returns the zero
// state. The result unfinished names an incomplete file, if any.
func (c *Checkpoints) read(ctx context.Context, judge func([]*entry)) (next state, unfinished string, err error) {
	found, err := c.scan(ctx, c.last.files)
	if err != nil {
		return state{}, "", err
	}

	next = state{New(c.Store), make(map[string]capturedFile)}
	keep := func(old capturedFile) bool {
		if slices.ContainsFunc(old.Chunks, func(c wire.Chunk) bool { return !next.version.claim(c) }) {
			return false
		}
		next.files[old.Path] = old
		return true
	}

	var changed []string
	for name, s := range found {
		if old := c.last.files[name]; old.stamp != s || !keep(old) {
			changed = append(changed, name)
		}
	}

	updated := false
	err = c.each(changed, func(list []*entry) error {
		judge(list)
		for _, e := range list {
			if e.complete {
				if _, err := e.read(ctx, next.version, nil, false, c.clock); err != nil {
					return err
				}
			}
			if e.complete {
				updated = updated || !e.info.IsDir()
				next.files[e.Path] = e.capturedFile
			} else {
				unfinished = e.Path
			}
		}
		return nil
	})

	// While the program is still writing a file, keep the previous copy of that file in the checkpoint,
	// even if it had a different name.
	for name, old := range c.last.files {
		if _, ok := next.files[name]; ok || unfinished == "" {
			continue
		}
		if found[name] != (changes.Stamp{}) || !c.replaced(name, next) {
			updated = keep(old) && updated
		}
	}

	if err == nil && updated {
		err = seal(next.version, next.files)
	}
	if err != nil || !updated {
		next.version.Release()
		next = state{}
	}
	return next, unfinished, err
}

// replaced reports whether a removed file has a successor, which is a new file whose path differs only in
// its digits.
func (c *Checkpoints) replaced(name string, next state) bool {
	letters := func(s string) []string {
		return strings.FieldsFunc(s, func(r rune) bool { return r >= '0' && r <= '9' })
	}
	for other := range next.files {
		if _, old := c.last.files[other]; !old && slices.Equal(letters(other), letters(name)) {
			return true
		}
	}
	return false
}

// commit records the argument next as the newest complete checkpoint. It returns a new reference to
// next.version, which the caller must release. If next.version is nil, it does nothing and returns nil.
func (c *Checkpoints) commit(next state) *Version {
	if next.version == nil {
		return nil
	}
	c.last.version.Release()
	c.last = next
	return next.version.Clone()
}

// RollBack restores the last complete checkpoint in the directory of a program that has ended. It reports
// whether it removed files that the program wrote after that checkpoint.
func (c *Checkpoints) RollBack(ctx context.Context) (bool, error) {
	r, err := c.Restore(ctx, c.last.version, true)
	return r.Removed, err
}

// Restored describes the effect of [Checkpoints.Restore].
type Restored struct {
	Removed bool     // Restore removed files that are not in the checkpoint
	Inputs  []string // paths in the checkpoint that were not restored, because they would replace an input file of the job
	Links   []string // paths in the checkpoint that were not restored, because they are symbolic links that lead out of the directory, or are below a link
}

// Restore replaces the files that match the globs, except for unchanged inputs, with the files of a
// checkpoint. It replaces inputs of the job only if replaceInputs is set, which is meant for checkpoints
// that were written at this site. No program may be running in the directory.
func (c *Checkpoints) Restore(ctx context.Context, v *Version, replaceInputs bool) (r Restored, err error) {
	root, err := disk.OpenRoot(c.Dir)
	if err != nil {
		return r, err
	}
	defer root.Close()

	found, err := c.scan(ctx, c.last.files)
	if err != nil {
		return r, err
	}

	present := make(map[string]bool)
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(found))) {
		old := c.last.files[name]
		isDir := found[name].Mode.IsDir()
		if f := v.Find(name); f != nil && old.stamp == found[name] && f.Equal(&old.File) {
			present[name] = true
		} else if err := root.Remove(name); err != nil && !isDir {
			return r, err
		} else {
			r.Removed = r.Removed || !isDir
		}
	}

	lower, err := disk.OpenRoot(c.seenAs)
	if err != nil {
		return r, err
	}
	defer lower.Close()

	var missing []File
	for _, f := range v.Files {
		switch {
		case present[f.Path]: // the file is already in place
		case tree.IsBelowLink(root, f.Path), c.Overlayfs != nil && usesInputLink(root, lower, v, &f):
			r.Links = append(r.Links, f.Path)
		case !replaceInputs && (c.replacesInput(root, &f) || c.replacesInput(lower, &f)):
			r.Inputs = append(r.Inputs, f.Path)
		default:
			root.Remove(f.Path) // an input may have this name; if it cannot be removed, WriteFiles fails
			missing = append(missing, f)
		}
	}

	for i := 0; c.Overlayfs != nil && i < len(missing); i++ {
		dir := missing[i].Path
		if missing[i].Mode&wire.ModeDir == 0 {
			dir = path.Dir(dir)
		}
		if err := c.Overlayfs.CopyUp(dir); err != nil {
			return r, err
		}
	}

	links, err := WriteFiles(ctx, v, missing, root, c.Umask)
	if err != nil {
		return r, err
	}
	r.Links = append(r.Links, links...)
	if found, err = c.scan(ctx, nil); err != nil {
		return r, err
	}

	// Forget the checkpoint's files that were not restored, so that they do not reappear in a rollback or
	// become part of later checkpoints.
	next := state{v.Clone(), make(map[string]capturedFile)}
	next.version.Files = nil
	for _, f := range v.Files {
		if s, ok := found[f.Path]; ok {
			restored := capturedFile{File: f, stamp: s, complete: true}
			if s.Size > maxReread {
				c.clock.Await(ctx, s)
			}
			if c.clock.IsRecent(s) {
				restored.recent = len(f.Chunks)
			}
			next.files[f.Path] = restored
			next.version.Files = append(next.version.Files, f)
		}
	}

	c.last.version.Release()
	c.marker = c.readMarker()
	c.last = next
	return r, nil
}

// replacesInput reports whether an entry of a checkpoint has the same path as one of the job's inputs. It
// also asks the file system, which may ignore the case of letters.
func (c *Checkpoints) replacesInput(root *os.Root, f *File) bool {
	isDir := f.Mode&wire.ModeDir != 0
	if info, err := root.Lstat(f.Path); err == nil {
		return !isDir || !info.IsDir()
	}
	input := c.inputs.Lookup(f.Path)
	return input != nil && (!isDir || !input.Mode.IsDir())
}
