package runner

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
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// listName is the file in a run's state directory that lists the input files of the run's tasks. Each line
// has the digest of a file's content and the file's quoted name.
const listName = "files.list"

// internalFiles lists the files that Zorilla itself adds to a job's inputs.
var internalFiles = []string{tableName, argumentsName, stdinName}

// maxChanged is the maximum number of changed files that an event names.
const maxChanged = 100

// contents returns the digest of each file in set, keyed by path. It omits directories and the files in
// internalFiles.
func contents(set *staging.Set) map[string]string {
	all := make(map[string]string)
	for f := range set.All() {
		if f.Mode&wire.ModeDir != 0 || slices.Contains(internalFiles, f.Path) {
			continue
		}
		h := blake3.New()
		fmt.Fprintf(h, "%o %d %s", f.Mode, f.Size, f.Link)
		for _, c := range f.Chunks {
			_, _ = h.Write(c.Digest[:])
		}
		all[f.Path] = hex.EncodeToString(h.Sum(nil)[:16])
	}
	return all
}

// compare records the tasks' input files in the state directory. If this run continues an earlier one,
// compare also emits an event with the files that have changed since that run.
func (s *sweepRun) compare(set *staging.Set) error {
	if isLaterPass(s.j) {
		return nil
	}
	now := contents(set)
	if !s.j.job.Resume { // a resumed run wrote the list when it first started
		if err := s.writeContents(now); err != nil || s.j.job.EarlierRun == "" {
			return err
		}
	}
	before, err := readContents(filepath.Join(filepath.Dir(s.j.dir), s.j.job.EarlierRun, listName))
	if errors.Is(err, fs.ErrNotExist) { // the earlier run ended before it read its inputs
		return nil
	}
	if err != nil {
		return err
	}
	event := record.FilesChanged{Since: s.j.job.EarlierRun}
	for path, digest := range now {
		if before[path] != digest {
			event.Files = append(event.Files, path)
		}
		delete(before, path)
	}
	event.Files = slices.Sorted(slices.Values(slices.AppendSeq(event.Files, maps.Keys(before))))
	event.Count = len(event.Files)
	event.Files = event.Files[:min(maxChanged, event.Count)]
	if event.Count > 0 || !s.j.job.Resume {
		s.j.events.Emit(event)
	}
	return nil
}

func (s *sweepRun) writeContents(now map[string]string) error {
	f, err := os.OpenFile(filepath.Join(s.j.dir, listName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	for path, digest := range now {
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
