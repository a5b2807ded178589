package results

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// The file [record.ResultFilesPath] lists the result files of a sweep's tasks. Its first line has the version, and each
// further line is a [taskFiles]. The last line of a task counts. Tasks without result files have no line.
type filesHead struct {
	V int `json:"v"`
}

// taskFiles lists the result files of a task. The name of a file in an output directory at a site begins with a slash.
type taskFiles struct {
	Task  int      `json:"task"`
	Run   string   `json:"run"` // the run in which the task ended
	Files []string `json:"files"`
}

// maxFilesLine limits the bytes in the names of a [taskFiles]. Further files of the task are not listed.
const maxFilesLine = 16 << 20

// ListFiles records which files the given tasks have in their directories, for [LoadedTable.Deleted]. The keys of rows
// are the tasks' indices. AtSite has the files of each in an output directory at a site. Call it before [Dir.Set],
// so that the record is on disk before the rows are.
func (d *Dir) ListFiles(rows map[int]tasks.Row, atSite map[int][]string) error {
	lines := []byte("\n") // ends an interrupted write
	for index, row := range rows {
		if row.State != tasks.Done {
			continue
		}
		number := d.sweep.Number(index)
		if files := d.filesOf(number, atSite[index]); len(files) > 0 {
			line, err := format.MarshalJSON(taskFiles{number, row.Run, files})
			if err != nil {
				return err
			}
			lines = append(lines, line...)
		}
	}
	if len(lines) == 1 {
		return nil
	}

	err := d.appendTo(record.ResultFilesPath, lines)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.writeResultFiles(fmt.Appendf(nil, `{"v":%d}%s`, stored.ResultFiles, lines))
}

func (d *Dir) writeResultFiles(text []byte) error {
	return d.replaceRecord(record.ResultFilesPath, 0o666, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

// convertResultFiles stores the list of an earlier release in the present format, if there is one.
func (d *Dir) convertResultFiles() error {
	text, err := migrate.ResultFiles(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.writeResultFiles(text)
}

// filesOf returns the names of a task's result files.
func (d *Dir) filesOf(number int, atSite []string) (names []string) {
	size := 0
	add := func(name string) {
		names = append(names, name)
		size += len(name)
	}

	for _, name := range atSite {
		name = "/" + name
		isListable := !strings.Contains(name, "/.") && !strings.Contains(name, "/__pycache__/") // see [SiteFiles]
		if isListable && name != "/stderr" && size <= maxFilesLine {
			add(name)
		}
	}

	top := filepath.Join(d.path, tasks.Name(number))
	filepath.WalkDir(top, func(file string, e fs.DirEntry, err error) error { //nolint:errcheck // an unreadable file is not listed
		if err != nil || file == top {
			return nil
		}

		name := filepath.ToSlash(file[len(top)+1:])
		switch {
		case size > maxFilesLine:
			return fs.SkipAll
		case e.IsDir() && e.Name() == "__pycache__":
			return fs.SkipDir
		case e.IsDir(), name == "stderr", name == staging.ChangesName: // these are not result files
		case name == "stdout" && isEmpty(e): // an empty output is no result
		default:
			add(name)
		}
		return nil
	})
	return names
}

func isEmpty(e fs.DirEntry) bool {
	info, err := e.Info()
	return err == nil && info.Size() == 0
}

// SiteFiles lists the contents of an output directory at a site. The zero value means that there is no such directory.
type SiteFiles struct {
	Dir   sites.Path
	Names []string // the sorted paths in Dir, except hidden ones
}

// missing returns a name in the directory in the form SITE:/PATH if it does not exist, and otherwise "".
func (s SiteFiles) missing(name string) string {
	if _, found := slices.BinarySearch(s.Names, name); found || s.Dir.Site == "" {
		return ""
	}
	return s.Dir.String() + "/" + name
}

// Deleted returns the tasks that are done, but whose results in the directory dir are no longer complete. It maps the
// index of each to the path of a missing file or directory. Moved has the current paths of the files that
// "--out ." has moved, by their slash-separated names in dir.
func (t *LoadedTable) Deleted(dir string, moved map[string]string, site SiteFiles) (map[int]string, error) {
	deleted := t.withoutOutput(dir)
	files, err := t.readFiles(dir)
	if err != nil {
		return nil, err
	}

	for index := 0; site.Dir.Site != "" && index < t.sweep.Count(); index++ {
		if dir := site.missing(tasks.Name(t.sweep.Number(index))); dir != "" && t.State(index) == tasks.Done {
			deleted[index] = dir
		}
	}

	for index, names := range files {
		task := tasks.Name(t.sweep.Number(index))
		for _, name := range names {
			if deleted[index] != "" {
				break
			}
			if strings.HasPrefix(name, "/") {
				if file := site.missing(task + name); file != "" {
					deleted[index] = file
				}
				continue
			}

			name = path.Join(task, name)
			file := filepath.Join(dir, filepath.FromSlash(name))
			if to, ok := moved[name]; ok && isMissing(file) {
				file = to
			}
			if isMissing(file) {
				deleted[index] = file
			}
		}
	}
	return deleted, nil
}

func isMissing(file string) bool {
	_, err := os.Lstat(file)
	return errors.Is(err, fs.ErrNotExist)
}

// withoutOutput is like Deleted, but checks only the place of each task's stdout. That is its directory or, with
// --pack-logs, the shared file.
func (t *LoadedTable) withoutOutput(dir string) map[int]string {
	deleted := make(map[int]string)
	packed := filepath.Join(dir, outputsName)
	var isPacked []bool
	if t.sweep.PackLogs {
		isPacked = packedTasks(packed, t.sweep.Count())
	}

	hasDirs := mayHaveTaskDirs(dir)
	for index := range t.sweep.Count() {
		if t.State(index) != tasks.Done || (isPacked != nil && isPacked[index]) {
			continue
		}

		task := filepath.Join(dir, tasks.Name(t.sweep.Number(index)))
		stdout := filepath.Join(task, "stdout")
		switch {
		case t.sweep.PackLogs && isMissing(task): // a long output is in the task's directory
			deleted[index] = packed
		case !hasDirs || isMissing(task):
			deleted[index] = task
		case t.Row(index).Result != "" && isMissing(stdout):
			deleted[index] = stdout
		}
	}
	return deleted
}

// packedTasks reports, for each of count tasks, whether the shared file at path has its output.
func packedTasks(path string, count int) []bool {
	found := make([]bool, count)
	f, err := disk.OpenRegular(path)
	if err != nil {
		return found
	}
	defer f.Close()

	for o, err := range sweep.Outputs(f) {
		if err != nil { // the last record may be incomplete
			break
		}
		if uint64(o.Index) < uint64(count) {
			found[o.Index] = true
		}
	}
	return found
}

// readFiles returns the names of the files of each task that is done, by index.
func (t *LoadedTable) readFiles(dir string) (map[int][]string, error) {
	text, err := openResultFiles(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer text.Close()

	const maxEscaped = 8 // bytes in JSON for one of a name
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, maxEscaped*maxFilesLine)
	lines.Scan()
	file := filepath.Join(dir, record.ResultFilesPath)
	switch head, _ := format.UnmarshalJSON[filesHead](lines.Bytes(), false); {
	case head.V > stored.ResultFiles:
		return nil, hint.Errorf(fmt.Errorf("a later version of zorilla wrote %s, in format %d", file, head.V), "upgrade zorilla")
	case head.V != stored.ResultFiles:
		return nil, hint.Errorf(fmt.Errorf("the first line of %s is damaged", file), "delete the file; a rerun then no longer notices deleted result files")
	}

	files := make(map[int][]string)
	indexOf := t.sweep.Indexer()
	for lines.Scan() {
		var line taskFiles
		if len(lines.Bytes()) > 0 {
			line, _ = format.UnmarshalJSON[taskFiles](lines.Bytes(), false) // the task of an interrupted write is not done
		}
		index := indexOf(line.Task)
		isOfTask := index >= 0 && len(line.Files) > 0
		if isOfTask && t.State(index) == tasks.Done && t.Row(index).Run == line.Run {
			files[index] = line.Files
		}
	}
	return files, lines.Err()
}

// openResultFiles opens the list of result files in the present format.
func openResultFiles(dir string) (io.ReadCloser, error) {
	f, err := openRegularIn(dir, record.ResultFilesPath)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	text, err := migrate.ResultFiles(dir)
	return io.NopCloser(bytes.NewReader(text)), err
}
