package inplace

import (
	"hash/fnv"
	"io/fs"
	"iter"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// NoteInputs records the files and directories that are sent to all workers, by their paths on this
// machine. Results can replace or remove only those inputs and the files in [Run.Each]. Each call adds to
// the paths of earlier calls. It does nothing if r is nil.
func (r *Run) NoteInputs(paths iter.Seq2[string, fs.FileMode]) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for path, kind := range paths {
		r.Sent = append(r.Sent, hashPath(path))
		if !r.trustsAll() {
			r.Loaded.note(path, kind, r.Layout.Root)
		}
	}
	slices.Sort(r.Sent)
	r.Sent = slices.Compact(r.Sent)
	return r.save()
}

// NoteCorrected records the local paths of scripts that workers got with other line endings. Such a copy does not
// replace the user's file, unless a worker has changed it. NoteCorrected does nothing if r is nil.
func (r *Run) NoteCorrected(scripts []string) error {
	if r == nil || len(scripts) == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Corrected = append(r.Corrected, scripts...)
	return r.save()
}

// isCorrectedCopy reports whether a result is the copy that workers got of the existing script.
func (r *Run) isCorrectedCopy(f *result) bool {
	if !f.info.Mode().IsRegular() || !slices.Contains(r.Corrected, f.path) {
		return false
	}
	sent := command.ScriptText(f.path)
	if f.info.Size() != int64(len(sent)) {
		return false
	}
	got, err := os.ReadFile(f.copies[0].path)
	return err == nil && string(got) == sent
}

// hashPath returns the key of a path in [Run.Sent]. A collision matters only between two paths
// that exist on this machine, so the hash need not resist attacks.
func hashPath(path string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(path))
	return h.Sum64()
}

// wasSent reports whether all workers got a path as an input.
func (r *Run) wasSent(path string) bool {
	_, found := slices.BinarySearch(r.Sent, hashPath(path))
	return found
}

// received reports whether the task with the given directory got a path as an input.
func (r *Run) received(dir, path string) bool {
	sent := func(path string) bool {
		overlaps := func(own string) bool { return disk.IsInside(own, path) || disk.IsInside(path, own) }
		return r.wasSent(path) || slices.ContainsFunc(r.Each[dir], overlaps)
	}
	if sent(path) {
		return true
	}
	info, err := os.Lstat(path)
	return err == nil && isLink(info) && sent(project.Real(path)) // the target was sent under the link's name
}

// mayReplace reports whether a result may replace the existing file. That is so if the tasks knew that file, or if it is
// itself the result of an earlier run, to which the program does not append.
func (p *putter) mayReplace(f *result) bool {
	return (p.isEarlierResult(f) && !p.isAppendedTo(f)) || p.knew(f)
}

// isEarlierResult reports whether an earlier run has placed the existing file.
func (p *putter) isEarlierResult(f *result) bool {
	was, isResult := p.earlier[f.path]
	return isResult && !was.Type.IsDir()
}

// knew reports whether every task that wrote a result received the existing file as an input, or an earlier run of the
// sweep created that file.
func (r *Run) knew(f *result) bool {
	if _, ok := r.Placed[f.path]; ok {
		return true
	}
	return !slices.ContainsFunc(f.copies, func(c source) bool { return !r.received(c.dir, f.path) })
}
