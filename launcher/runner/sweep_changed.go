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

// listName is the file in a run's state directory that says which files its tasks had: a line for
// each with a digest of its content and its name.
const listName = "files.list"

// ours are the files that we add to a job's.
var ours = []string{tableName, wordsName, stdinName}

// maxChanged is how many changed files are named in an event.
const maxChanged = 100

// contents returns a digest of each file of a set.
func contents(set *staging.Set) map[string]string {
	all := make(map[string]string)
	for f := range set.All() {
		if f.Mode&wire.ModeDir != 0 || slices.Contains(ours, f.Path) {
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

// compare notes which files the tasks have, and tells which of them are others than those that
// the run had whose rest this one does.
func (s *sweepRun) compare(set *staging.Set) error {
	now := contents(set)
	if !s.j.job.Resume { // else the list is there, from the start
		if err := s.writeContents(now); err != nil || s.j.job.Again == "" {
			return err
		}
	}
	before, err := readContents(filepath.Join(filepath.Dir(s.j.dir), s.j.job.Again, listName))
	if errors.Is(err, fs.ErrNotExist) { // it ended before it had looked at its files
		return nil
	}
	if err != nil {
		return err
	}
	told := record.FilesChanged{Since: s.j.job.Again}
	for path, digest := range now {
		if before[path] != digest {
			told.Files = append(told.Files, path)
		}
		delete(before, path)
	}
	told.Files = slices.Sorted(slices.Values(slices.AppendSeq(told.Files, maps.Keys(before))))
	told.Count = len(told.Files)
	told.Files = told.Files[:min(maxChanged, told.Count)]
	if told.Count > 0 || !s.j.job.Resume {
		s.j.events.Emit(told)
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
