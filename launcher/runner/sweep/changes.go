package sweep

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// listName is the file in a run's state directory that lists the input files of the run's tasks. Each line
// has the digest of a file's content and the file's quoted name.
const listName = "files.list"

// maxChanged is the maximum number of changed files that an event names.
const maxChanged = 100

// reportChanges lists the tasks' input files in the state directory dir. If the job continues an earlier run, it also
// emits an event with the files that have changed since that run. If none has, it does so only if evenNone is set.
func reportChanges(job *workload.Job, dir string, set *staging.Set, evenNone bool, emit func(record.EventData)) error {
	now := contents(set)
	if !job.Resume { // a resumed run wrote the list when it first started
		if err := writeContents(filepath.Join(dir, listName), now); err != nil || job.EarlierRun == "" {
			return err
		}
	}

	before, err := readContents(filepath.Join(earlierDir(job, dir), listName))
	if errors.Is(err, fs.ErrNotExist) { // the earlier run ended before it read its inputs
		return nil
	}
	if err != nil {
		return err
	}

	var changed []string
	for path, digest := range now {
		if before[path] != digest {
			changed = append(changed, path)
		}
		delete(before, path)
	}
	changed = slices.AppendSeq(changed, maps.Keys(before))
	slices.Sort(changed)

	if job.InPlace && job.Project != nil { // omit the sweep's own results
		history, err := project.ReadSweepHistory(job.Out)
		if err != nil {
			return err
		}
		changed = slices.DeleteFunc(changed, func(path string) bool { return history.IsAsLeft(filepath.Join(job.Project.Root, path)) })
	}

	if len(changed) > 0 || evenNone {
		emit(record.FilesChanged{Since: job.EarlierRun, Count: len(changed), Files: changed[:min(maxChanged, len(changed))]})
	}
	return nil
}

// contents returns the digest of each file in set, keyed by path. It omits directories and the files that Zorilla adds.
func contents(set *staging.Set) map[string]string {
	all := make(map[string]string)
	for f := range set.All() {
		if f.Mode&wire.ModeDir != 0 || inputs.IsInternal(f.Path) || inputs.IsGit(f.Path) {
			continue
		}
		all[f.Path] = fileDigest(fmt.Sprintf("%o ", f.Mode), *f)
	}
	return all
}

// contentDigest returns the digest of a file's content, or of a link's target.
func contentDigest(f wire.File) string { return fileDigest("", f) }

// fileDigest is like contentDigest, but also covers prefix.
func fileDigest(prefix string, f wire.File) string {
	h := blake3.New()
	fmt.Fprintf(h, "%s%d %s", prefix, f.Size, f.Link)
	for _, c := range f.Chunks {
		_, _ = h.Write(c.Digest[:])
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

func writeContents(file string, all map[string]string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	w := bufio.NewWriter(f)
	for path, digest := range all {
		fmt.Fprintf(w, "%s %s\n", digest, strconv.Quote(path))
	}
	return errors.Join(w.Flush(), f.Close())
}

func readContents(path string) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	all := make(map[string]string)
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 4*wire.MaxPath+64)
	for lines.Scan() {
		digest, quoted, _ := strings.Cut(lines.Text(), " ")
		path, err := strconv.Unquote(quoted)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
		all[path] = digest
	}
	return all, lines.Err()
}
