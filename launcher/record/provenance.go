package record

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// RecordsDir is the directory in an output directory that has a subdirectory for each run that has written to it.
const RecordsDir = "runs"

// The paths in an output directory of the records that all runs of a sweep share.
const (
	TasksPath       = RecordsDir + "/tasks.jsonl"        // the state of each task
	ResultFilesPath = RecordsDir + "/result-files.jsonl" // the names of each task's files
	InPlacePath     = RecordsDir + "/in-place.json"      // the history of --out .
)

// IsSweepRecord reports whether an entry of [RecordsDir] is one of those files, and not the record of a run.
func IsSweepRecord(name string) bool {
	return slices.Contains([]string{TasksPath, ResultFilesPath, InPlacePath}, RecordsDir+"/"+strings.TrimSuffix(name, ".part"))
}

// The files in the record of a run. It also has copies of the run's report and receipt.
const (
	ProvenanceName = "run.json"
	PatchName      = "changes.patch"   // the uncommitted changes
	DigestsName    = "inputs.sha256"   // in the format of sha256sum
	TaskInputsName = "task-inputs.csv" // the own files of a sweep's tasks

	AcceptedName     = "accepted.csv"      // the later changes of inputs that the user has declared harmless for the run's results
	SharedInputsName = "shared-inputs.csv" // the versions of the files and settings that all tasks of a sweep get
)

// Provenance is the content of run.json, which says what made the results of a run.
type Provenance struct {
	V       int       `json:"v"` // see [stored.Provenance]
	Run     string    `json:"run"`
	Name    string    `json:"name,omitempty"`
	Started time.Time `json:"started"`
	Version string    `json:"version,omitempty"` // of Zorilla
	Dir     string    `json:"dir"`               // working directory of the command

	// Command is the command line that began the job. In a rerun, Reruns lists those of all reruns up to this one,
	// because each adds its flags.
	Command    []string   `json:"command"`
	Reruns     [][]string `json:"reruns,omitempty"`
	EarlierRun string     `json:"earlier_run,omitempty"`
	Labels

	Sources
	PackageSources []string         `json:"package_sources,omitempty"` // such as "uv.lock"
	Packages       []PackagesReport `json:"packages,omitempty"`
	Image          *ImageFound      `json:"image,omitempty"`

	TakeOvers []TakeOver `json:"take_overs,omitempty"`
}

// Sources describes the code and the data that a launcher has read.
type Sources struct {
	Git    GitState     `json:"git,omitzero"`
	Inputs *InputsState `json:"inputs,omitempty"` // nil if the launcher ended before it had recorded them
}

// A TakeOver describes a launcher that has continued a run after the previous one was killed.
type TakeOver struct {
	Started time.Time `json:"started"`
	Command []string  `json:"command"`

	// Sources is zero unless the launcher had to read the files again.
	Sources
}

// GitState describes the repository of a project.
type GitState struct {
	Top    string `json:"top,omitempty"`    // the top of the work tree
	Commit string `json:"commit,omitempty"` // empty if there is no commit yet
	Branch string `json:"branch,omitempty"`

	// Nested has the commit of each submodule or other repository in the project, by its path.
	Nested map[string]string `json:"nested,omitempty"`

	// Compared is set once the files that were sent have been compared with the commits.
	Compared bool   `json:"compared"`
	Changed  int    `json:"changed_files,omitempty"` // number of files in the patch
	Patch    string `json:"patch,omitempty"`         // name of the patch in the run's record

	// Omitted has the files that may have changed but are not in the patch. The reason is "size", "secret",
	// "private" or "filter".
	Omitted     map[string]string `json:"omitted,omitempty"`
	MoreOmitted int               `json:"more_omitted,omitempty"`

	Problem string `json:"problem,omitempty"` // why the commit or the changes are unknown
}

// InputsState describes the files that all workers of a run have got.
type InputsState struct {
	Root    string `json:"root"`    // the base of relative paths
	Files   int    `json:"files"`   // number of files from this machine
	Bytes   int64  `json:"bytes"`   // their size
	Digests string `json:"digests"` // name of the list of digests in the run's record

	// Other lists the inputs that are not in that list.
	Other     []OtherInput `json:"other,omitempty"`
	MoreOther int          `json:"more_other,omitempty"`
}

// An OtherInput is an input that sha256sum cannot check: a large file, standard input, a URL, or a path at a site.
type OtherInput struct {
	Path     string    `json:"path"`
	Bytes    int64     `json:"bytes,omitempty"`
	Modified time.Time `json:"modified,omitzero"`
	// Digest starts with "sha256:", or with "zorilla:" if it can be compared only with those of other runs.
	Digest string `json:"digest,omitempty"`
}

// RecordPath returns the path in an output directory of a file in the record of a run.
func RecordPath(run, name string) string { return path.Join(RecordsDir, run, name) }

// WriteRecord writes a file of a run's record atomically.
func (o *Out) WriteRecord(run, name string, data []byte) error {
	if err := o.Umask.MkdirAll(o.Root, RecordPath(run, ""), 0o777); err != nil {
		return err
	}
	return o.WriteFile(RecordPath(run, name), data)
}

// RemoveReports removes the report and the receipt, and a run's copies of them, as far as possible.
func (o *Out) RemoveReports(run string) {
	for _, name := range reports {
		o.Root.Remove(name)
		o.Root.Remove(RecordPath(run, name))
	}
}

// KeepReports copies the report to the record of its run, so that a rerun does not replace it. It also copies the
// receipt if that belongs to the same run.
func (o *Out) KeepReports(run string) error {
	var receipt struct{ Run string }
	data, _ := ReadIn(o.Root, receiptName, maxRecordSize) // the job of a session has no receipt
	names := reports
	if json.Unmarshal(data, &receipt) != nil || receipt.Run != run {
		names = reports[:1]
	}

	for _, name := range names {
		data, err := o.Root.ReadFile(name)
		if err == nil {
			err = o.WriteRecord(run, name, data)
		}
		if err != nil {
			return fmt.Errorf("copy %s to %s: %w", name, RecordPath(run, ""), err)
		}
	}
	return nil
}

// maxRecordSize is the size in bytes up to which a JSON file of an output directory is read.
const maxRecordSize = 64 << 20

// ReadIn returns at most limit bytes from the start of a file in an output directory.
func ReadIn(out *os.Root, name string, limit int64) ([]byte, error) {
	f, err := disk.FS{Dir: out}.OpenRegular(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// ReadProvenance returns the run.json of a run in an output directory.
func ReadProvenance(out *os.Root, run string) (p Provenance, err error) {
	data, err := ReadIn(out, RecordPath(run, ProvenanceName), maxRecordSize)
	if err == nil {
		err = json.Unmarshal(data, &p)
		err = cmp.Or(stored.Check(p.V, stored.Provenance), err)
	}
	if err == nil && (p.Run != run || p.V == 0) {
		err = errors.New("the file does not describe this run")
	}
	if err != nil {
		return Provenance{}, fmt.Errorf("read %s: %w", RecordPath(run, ProvenanceName), err)
	}
	return p, nil
}

// IsProvenance reports whether a file has the fields by which [ReadProvenance] recognizes a run.json.
func IsProvenance(path string) bool {
	f, err := disk.OpenRegular(path)
	if err != nil {
		return false
	}
	defer f.Close()

	var p struct {
		V   int
		Run string
	}
	return json.NewDecoder(io.LimitReader(f, maxRecordSize)).Decode(&p) == nil && p.V != 0 && isRunName(p.Run)
}

// ListProvenance describes the runs that have written to an output directory, oldest first. The error reports the
// entries of [RecordsDir] that it has skipped.
func ListProvenance(out *os.Root) (list []Provenance, err error) {
	entries, err := fs.ReadDir(disk.FS{Dir: out}, RecordsDir)
	budget := int64(2 * maxRecordSize) // for all files together
	for _, entry := range entries {
		if IsSweepRecord(entry.Name()) {
			continue
		}
		if info, statErr := out.Stat(RecordPath(entry.Name(), ProvenanceName)); statErr == nil {
			budget -= info.Size()
		}
		if budget < 0 {
			err = fmt.Errorf("the records in %s are too large", RecordsDir)
			break
		}

		p, readErr := ReadProvenance(out, entry.Name())
		if readErr == nil {
			list = append(list, p)
		}
		err = cmp.Or(err, readErr)
	}

	slices.SortStableFunc(list, func(a, b Provenance) int {
		return cmp.Or(cmp.Compare(len(a.Reruns), len(b.Reruns)), a.Started.Compare(b.Started)) // clocks may be wrong
	})
	return list, err
}

// HasRecords reports whether a directory has the state of a sweep or the record of any run. That run may be in progress.
func HasRecords(dir string) bool {
	if hasSweep(dir) {
		return true
	}
	entries, _ := os.ReadDir(filepath.Join(dir, RecordsDir)) // most directories have none
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		has := func(name string) bool {
			_, err := os.Lstat(filepath.Join(dir, RecordPath(e.Name(), name)))
			return err == nil
		}
		// Other programs also write runs/NAME/run.json.
		return isRunName(e.Name()) && (has(RequestName) || has(ProvenanceName)) && (hasOurIgnore(dir) || has(DigestsName))
	})
}

// hasOurRecords reports whether [RecordsDir] in a directory has only the records of runs. Many programs write a
// directory of that name too.
func hasOurRecords(dir string) bool {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer root.Close()

	list, err := ListProvenance(root)
	return err == nil && len(list) > 0
}
