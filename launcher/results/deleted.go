package results

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// filesName is the file in a sweep's directory that lists the result files of its tasks. A line has a task's number,
// the run in which it ended, and the quoted names of its files. The last line of a task counts. Tasks without result
// files have no line. The name of a file in an output directory at a site begins with a slash.
const filesName = ".tasks.files"

// maxFilesLine limits the bytes in a line of the file [filesName]. Further files of a task are not listed.
const maxFilesLine = 16 << 20

// ListFiles records which files the given tasks have in their directories, for [LoadedTable.Deleted]. The keys of rows
// are the tasks' indices. AtSite has the files of each in an output directory at a site. Call it before [Dir.Set],
// so that the record is on disk before the rows are.
func (d *Dir) ListFiles(rows map[int]tasks.Row, atSite map[int][]string) error {
	var lines []byte
	for index, row := range rows {
		if row.State == tasks.Done {
			lines = d.appendFiles(lines, d.sweep.Number(index), row.Run, atSite[index])
		}
	}
	if len(lines) == 0 {
		return nil
	}

	f, err := d.umask.OpenFile(disk.Paths{}, filepath.Join(d.path, filesName), os.O_WRONLY|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(append(lines, '\n')) // each line also starts with a newline, which ends an interrupted write
	return errors.Join(err, f.Close(), d.out.SyncFile(filesName))
}

// appendFiles appends the line of a task, if it has files.
func (d *Dir) appendFiles(b []byte, number int, run string, atSite []string) []byte {
	var names []byte
	for _, name := range atSite {
		name = "/" + name
		isListable := !strings.Contains(name, "/.") && !strings.Contains(name, "/__pycache__/") // see [SiteFiles]
		if isListable && name != "/stderr" && len(names) <= maxFilesLine {
			names = strconv.AppendQuote(names, name)
		}
	}

	top := filepath.Join(d.path, tasks.Name(number))
	filepath.WalkDir(top, func(file string, e fs.DirEntry, err error) error { //nolint:errcheck // an unreadable file is not listed
		if err != nil || file == top {
			return nil
		}

		name := filepath.ToSlash(file[len(top)+1:])
		switch {
		case len(names) > maxFilesLine:
			return fs.SkipAll
		case e.IsDir() && e.Name() == "__pycache__":
			return fs.SkipDir
		case e.IsDir(), name == "stderr", name == staging.ChangesName: // these are not result files
		case name == "stdout" && isEmpty(e): // an empty output is no result
		default:
			names = strconv.AppendQuote(names, name)
		}
		return nil
	})
	if len(names) == 0 {
		return b
	}

	b = strconv.AppendInt(append(b, '\n'), int64(number), 10)
	return append(append(b, " "+run+" "...), names...)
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
		for deleted[index] == "" {
			quoted, err := strconv.QuotedPrefix(names)
			if err != nil {
				break
			}
			names = names[len(quoted):]
			name, _ := strconv.Unquote(quoted)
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
	f, err := os.Open(path)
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

// readFiles returns the quoted names of the files of each task that is done, by index.
func (t *LoadedTable) readFiles(dir string) (map[int]string, error) {
	f, err := os.Open(filepath.Join(dir, filesName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	files := make(map[int]string)
	indexOf := t.sweep.Indexer()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 2*maxFilesLine)
	for lines.Scan() {
		digits, rest, _ := strings.Cut(lines.Text(), " ")
		run, names, _ := strings.Cut(rest, " ")
		number, err := strconv.Atoi(digits)
		index := indexOf(number)
		if err == nil && index >= 0 && t.State(index) == tasks.Done && t.Row(index).Run == run {
			files[index] = names
		}
	}
	return files, lines.Err()
}
